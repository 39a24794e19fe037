node_sources += files('ap_store_queue.c')
