cli_sources += files('volume_seed.c', 'volume_seed_node.c', 'volume_seed_source.c')
