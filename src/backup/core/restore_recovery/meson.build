core_sources += files('restore_recovery.c')
