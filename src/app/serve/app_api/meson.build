serve_sources += files('api_changes.c', 'api_client.c', 'api_feed.c', 'api_listener_relay.c', 'api_offsite.c', 'api_problems.c', 'api_publishes.c', 'api_status.c', 'app_api.c')
