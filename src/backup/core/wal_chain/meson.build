core_sources += files('wal_chain.c', 'wal_time.c')
