cli_sources += files('backup_grant.c')
