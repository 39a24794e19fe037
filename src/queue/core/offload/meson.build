core_sources += files('offload.c')
