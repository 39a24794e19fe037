lib_sources += files('page_check.c')
