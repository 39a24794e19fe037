lib_sources += files('trace_jaeger.c', 'trace_json.c', 'trace_lines.c', 'trace_map.c', 'trace_queries.c',
  'trace_reading.c', 'trace_tree.c')
