app_sources += files('dev.c', 'dev_child.c', 'dev_cut.c', 'dev_guide.c', 'dev_queue.c', 'dev_shop.c', 'dev_tour.c')
