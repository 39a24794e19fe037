base_sources += files('log.c', 'log_queue.c', 'log_tap.c')
