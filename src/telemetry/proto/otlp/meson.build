proto_sources += files('otlp_response.c', 'otlp_exponential.c', 'otlp_json.c',
  'otlp_metric_name.c', 'otlp_metrics.c', 'otlp_read.c',
  'otlp_signal.c', 'otlp_traces.c', 'otlp_value.c', 'otlp_walk.c')
