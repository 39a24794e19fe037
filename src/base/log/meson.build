base_sources += files('log.c', 'log_tap.c')
