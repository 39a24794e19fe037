serve_sources += files('api_artifacts.c', 'api_fleet.c', 'api_fleet_change.c', 'api_fleet_rejection.c', 'api_fleet_render.c', 'api_secrets.c', 'api_tunnel.c', 'api_volumes.c', 'fleet_api.c')
