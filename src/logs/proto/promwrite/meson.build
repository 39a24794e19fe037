proto_sources += files('promwrite.c')
