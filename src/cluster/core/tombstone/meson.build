core_sources += files('tomb.c')
