proxy_sources += files('ambiguous.c', 'https.c', 'mirror.c', 'rate.c', 'redirect.c', 'route.c',
                       'stick.c')
