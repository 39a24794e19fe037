cli_sources += files('archive_backup.c', 'archive_list.c', 'archive_restore.c')
