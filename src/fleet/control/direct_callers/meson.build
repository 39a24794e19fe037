control_sources += files('direct_callers.c', 'direct_callers_registrations.c')
