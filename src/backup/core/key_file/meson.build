core_sources += files('key_file.c')
