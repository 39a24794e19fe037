lib_sources += files('nacos_dump.c', 'nacos_export.c')
