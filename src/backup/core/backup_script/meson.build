core_sources += files('backup_script.c')
