proto_sources += files('nats_archive.c')
