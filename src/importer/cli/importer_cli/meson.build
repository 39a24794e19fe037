cli_sources += files('compose_command.c', 'importer_cli.c')
