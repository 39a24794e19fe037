cli_sources += files('volume_group.c')
