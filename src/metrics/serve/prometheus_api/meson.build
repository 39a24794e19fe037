serve_sources += files('prometheus_api.c')
