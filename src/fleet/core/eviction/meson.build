core_sources += files('eviction.c')
