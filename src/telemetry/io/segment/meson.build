io_sources += files('segment.c')
