core_sources += files('backup_record.c')
