serve_sources += files('zipkin_api.c')
