cli_sources += files('backup_verify.c', 'backup_verify_dump.c', 'backup_verify_files.c')
