lib_sources += files('nacos_document.c')
