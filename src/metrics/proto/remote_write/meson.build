proto_sources += files('remote_write.c', 'remote_write_histogram.c')
