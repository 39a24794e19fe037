app_sources += files('build_version.c', 'certificates.c', 'cluster_server.c', 'cluster_settings.c', 'config_address.c', 'config_peers.c', 'frontends.c', 'listeners.c')
