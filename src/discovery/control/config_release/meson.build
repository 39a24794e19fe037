control_sources += files('config_release.c', 'config_release_machine.c', 'config_release_reader.c')
