app_sources += files('sweep.c')
