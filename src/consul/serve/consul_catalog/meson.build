serve_sources += files('consul_catalog.c', 'consul_catalog_write.c', 'consul_health.c', 'consul_ui_and_local_health.c',
  'consul_aggregate.c')
