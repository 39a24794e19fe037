cli_sources += files('nacos_cli.c', 'cli_nacos_import.c', 'cli_nacos_sources.c')
