core_sources += files('suspicion.c')
