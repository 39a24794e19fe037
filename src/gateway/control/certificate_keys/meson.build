control_sources += files('certificate_keys.c')
