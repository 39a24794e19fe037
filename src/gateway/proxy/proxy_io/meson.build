proxy_sources += files('gzip.c', 'h2.c', 'head.c', 'hold.c', 'out.c', 'pen.c')
