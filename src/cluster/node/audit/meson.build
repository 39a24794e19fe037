node_sources += files('audit.c')
