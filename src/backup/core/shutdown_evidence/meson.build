core_sources += files('shutdown_evidence.c')
