io_sources += files('shared_growth.c')
