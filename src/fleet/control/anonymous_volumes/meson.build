control_sources += files('anonymous_volumes.c')
