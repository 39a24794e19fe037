core_sources += files('segment_placement.c')
