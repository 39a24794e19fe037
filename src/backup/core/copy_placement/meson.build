core_sources += files('copy_placement.c')
