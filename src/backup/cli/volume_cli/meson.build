cli_sources += files('volume_cli.c', 'volume_copy.c')
