node_sources += files('catalog_instance.c', 'catalog_builder.c', 'catalog_address_index.c', 'catalog_read.c', 'catalog_record.c',
  'catalog_eureka.c', 'catalog_healthy.c', 'catalog_instance_key.c', 'catalog_znode.c', 'instance.c', 'instance_access.c', 'catalog_with_state.c',
  'catalog_coordinates.c', 'catalog_hooks.c', 'catalog_metrics.c', 'catalog_merge.c', 'catalog_process.c')
