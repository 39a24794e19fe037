io_sources += files('net.c', 'addr.c', 'fd_share.c', 'handed.c', 'machine_names.c', 'prefix.c', 'proxy.c')
