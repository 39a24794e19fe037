app_sources += files('offsite_cli.c', 'offsite_machine.c')
