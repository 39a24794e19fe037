cli_sources += files('cli_trace.c', 'traces_cli.c')
