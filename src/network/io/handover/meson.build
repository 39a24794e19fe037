io_sources += files('handover.c')
