io_sources += files('local_time.c')
