base_sources += files('json_out.c', 'json_scan.c')
