serve_sources += files('loki.c', 'loki_census.c', 'loki_delete.c', 'loki_detected.c', 'loki_json.c',
  'loki_json_paths.c', 'loki_params.c', 'loki_push.c', 'loki_query.c', 'loki_routes.c', 'loki_tail.c',
  'loki_trace_run.c', 'loki_traces.c', 'loki_volume.c')
