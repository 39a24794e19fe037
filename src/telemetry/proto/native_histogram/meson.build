proto_sources += files('native_histogram.c')
