control_sources += files('call_counter.c')
