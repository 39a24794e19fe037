proto_sources += files('zipkin.c')
