core_sources += files('kv.c', 'kv_lock_index.c', 'kv_read.c', 'kv_remove.c')
