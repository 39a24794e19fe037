serve_sources += files('consul_coordinate.c', 'consul_prepared_query.c', 'consul_prepared_query_change.c')
