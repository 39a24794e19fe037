core_sources += files('route.c', 'route_network.c', 'route_path.c', 'route_shape.c')
