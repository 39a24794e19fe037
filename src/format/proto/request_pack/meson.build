proto_sources += files('request_line.c', 'request_pack.c')
