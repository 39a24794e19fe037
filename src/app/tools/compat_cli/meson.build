app_sources += files('cli_consul.c', 'cli_nats_server.c', 'cli_zookeeper.c')
