proto_sources += files('otlp_response.c', 'otlp_json.c', 'otlp_read.c', 'otlp_signal.c', 'otlp_traces.c',
  'otlp_value.c')
