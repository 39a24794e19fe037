cli_sources += files('keeper.c', 'keeper_kinds.c', 'keeper_servers.c', 'keeper_walk.c', 'keeper_words.c')
