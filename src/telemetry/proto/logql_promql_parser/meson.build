proto_sources += files('logql_log.c', 'logql_number.c', 'logql_parse.c', 'logql_scan.c')
