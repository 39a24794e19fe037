cli_sources += files('cli_trace_waterfall.c', 'traces_cli.c')
