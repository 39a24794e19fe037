cli_sources += files('database_upgrade.c')
