core_sources += files('request_table.c')
