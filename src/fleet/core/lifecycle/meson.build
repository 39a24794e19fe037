core_sources += files('lifecycle.c', 'lifecycle_worker.c')
