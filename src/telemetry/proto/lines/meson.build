proto_sources += files('batch.c', 'batch_truncate.c', 'labels.c', 'owner.c',
                       'sender.c', 'series_merge.c')
