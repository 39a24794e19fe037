core_sources += files('block_merge.c', 'segment_placement.c')
