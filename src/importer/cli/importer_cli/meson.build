cli_sources += files('importer_cli.c')
