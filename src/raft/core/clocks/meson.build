core_sources += files('clocks.c', 'clocks_codec.c', 'clocks_offset.c')
