proxy_sources += files('https.c', 'mirror.c', 'rate.c', 'redirect.c', 'route.c', 'stick.c')
