lib_sources += files('service_names.c', 'service_separation.c')
