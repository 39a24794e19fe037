cli_sources += files('volume_lock.c')
