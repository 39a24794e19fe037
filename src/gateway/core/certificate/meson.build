core_sources += files('certificate.c')
