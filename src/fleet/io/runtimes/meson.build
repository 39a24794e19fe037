io_sources += files('runtimes.c')
