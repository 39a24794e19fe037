cli_sources += files('volume_seed.c', 'volume_seed_node.c')
