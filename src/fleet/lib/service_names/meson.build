lib_sources += files('service_names.c')
