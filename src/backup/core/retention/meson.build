core_sources += files('retention.c')
