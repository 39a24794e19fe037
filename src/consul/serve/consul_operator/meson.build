serve_sources += files('consul_event.c', 'consul_metrics_monitor.c', 'consul_operator.c')
