proto_sources += files('span.c')
