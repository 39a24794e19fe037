io_sources += files('sandbox.c')
