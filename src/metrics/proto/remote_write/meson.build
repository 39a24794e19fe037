proto_sources += files('remote_write.c')
