serve_sources += files('otlp_api.c')
