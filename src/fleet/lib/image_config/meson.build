lib_sources += files('image_config.c', 'image_database.c', 'image_source.c', 'image_volumes.c')
