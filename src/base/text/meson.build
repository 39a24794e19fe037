base_sources += files('parse.c', 'coding.c', 'charset.c', 'escape.c', 'quote.c', 'real.c', 'resemble.c', 'utc.c', 'units.c', 'url.c')
