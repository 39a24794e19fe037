core_sources += files('lock.c', 'lock_session_end.c', 'lock_acquire_release.c', 'lock_read.c')
