io_sources += files('port_allocator.c')
