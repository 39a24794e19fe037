serve_sources += files('loki_api.c', 'loki_census.c', 'loki_delete.c', 'loki_detected.c', 'loki_json_paths.c',
  'loki_tail.c', 'loki_volume.c')
