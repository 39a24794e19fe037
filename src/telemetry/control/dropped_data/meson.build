control_sources += files('dropped_data.c')
