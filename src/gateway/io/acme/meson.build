io_sources += files('acme_key.c', 'acme_order.c')
