lib_sources += files('name_hints.c')
