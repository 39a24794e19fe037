base_sources += files('map.c', 'hash.c', 'ip_set.c')
