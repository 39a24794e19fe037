cli_sources += files('telemetry_cli.c')
