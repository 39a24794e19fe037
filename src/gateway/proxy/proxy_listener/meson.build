proxy_sources += files('edge.c', 'tcp_ports.c')
