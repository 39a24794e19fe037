app_sources += files('host.c')
