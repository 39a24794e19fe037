cli_sources += files('url_check.c')
