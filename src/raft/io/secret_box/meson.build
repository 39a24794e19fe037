io_sources += files('secret_box.c')
