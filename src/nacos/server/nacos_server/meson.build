app_sources += files('nacos_server.c')
