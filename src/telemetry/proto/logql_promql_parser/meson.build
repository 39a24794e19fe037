proto_sources += files('ql_selector_stages.c', 'ql_time.c', 'ql_number.c', 'ql_parser.c', 'ql_lexer.c')
