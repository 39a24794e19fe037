control_sources += files('direct_callers.c')
