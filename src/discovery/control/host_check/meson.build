control_sources += files('host_check.c')
