serve_sources += files('jaeger_query_api.c', 'traces_api_lookup.c', 'traces_api.c')
