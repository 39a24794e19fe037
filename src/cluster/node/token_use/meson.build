node_sources += files('token_use.c')
