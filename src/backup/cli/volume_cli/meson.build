cli_sources += files('volume_capture.c', 'volume_cli.c', 'volume_copy.c')
