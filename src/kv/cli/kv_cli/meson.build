cli_sources += files('cli_config.c', 'cli_config_show.c', 'cli_kv.c', 'cli_kv_import_export.c', 'cli_kv_rows.c', 'cli_kv_watch.c', 'kv_cli.c')
