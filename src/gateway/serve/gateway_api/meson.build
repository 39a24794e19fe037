serve_sources += files('api_gateway.c', 'api_guards.c', 'api_routes.c', 'gateway_api.c')
