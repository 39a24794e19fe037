proto_sources += files('nacos_envelope.c')
