cli_sources += files('nats_client.c', 'nats_client_api.c', 'nats_client_url.c', 'nats_client_scan.c')
