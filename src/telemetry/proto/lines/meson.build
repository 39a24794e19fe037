proto_sources += files('batch.c', 'labels.c', 'sender.c')
