control_sources += files('scrape.c', 'scrape_redirect.c', 'scrape_series.c', 'scrape_targets.c')
