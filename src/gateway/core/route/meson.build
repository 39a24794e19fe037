core_sources += files('route.c', 'route_error_page.c', 'route_network.c', 'route_path.c', 'route_pattern.c',
  'route_secret.c', 'route_shape.c', 'route_path_variants.c')
