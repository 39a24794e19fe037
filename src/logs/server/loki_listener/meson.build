app_sources += files('loki_listener.c')
