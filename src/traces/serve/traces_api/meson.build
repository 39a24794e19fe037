serve_sources += files('jaeger_query_api.c', 'trace_run.c', 'traces_api.c')
