core_sources += files('level.c', 'level_origin.c')
