lib_sources += files('nacos_export.c')
