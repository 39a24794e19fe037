base_sources += files('parse.c', 'coding.c', 'encoding.c', 'real.c', 'resemble.c', 'utc.c', 'written.c')
