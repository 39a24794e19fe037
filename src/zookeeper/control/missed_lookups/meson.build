control_sources += files('missed_lookups.c')
