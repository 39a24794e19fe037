lib_sources += files('rule_file.c')
