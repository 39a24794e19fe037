serve_sources += files('loki.c', 'loki_delete.c', 'loki_json.c', 'loki_params.c', 'loki_push.c', 'loki_query.c', 'loki_routes.c',
  'loki_tail.c', 'loki_trace_run.c', 'loki_traces.c')
