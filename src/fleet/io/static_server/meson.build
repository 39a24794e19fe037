io_sources += files('static_server.c')
