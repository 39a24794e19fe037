app_sources += files('host.c', 'host_keyring.c')
