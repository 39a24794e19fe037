control_sources += files('kept_volumes.c')
