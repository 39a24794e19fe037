lib_sources += files('scrape_config.c')
