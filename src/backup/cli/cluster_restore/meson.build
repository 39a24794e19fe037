cli_sources += files('cluster_restore.c')
