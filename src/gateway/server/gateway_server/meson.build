app_sources += files('gateway_server.c', 'gateway_tcp.c')
