serve_sources += files('loki_api.c', 'loki_label_counts.c', 'loki_delete.c', 'loki_detected_fields.c', 'loki_json_paths.c',
  'loki_tail.c', 'loki_volume.c')
