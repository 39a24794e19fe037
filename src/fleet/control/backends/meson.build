control_sources += files('backends.c')
