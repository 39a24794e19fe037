core_sources += files('nacos_instance.c', 'nacos_name.c')
