proto_sources += files('promtext.c')
