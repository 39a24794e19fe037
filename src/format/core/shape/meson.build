core_sources += files('shape.c', 'shape_hide.c', 'shape_level.c', 'shape_store.c', 'shape_text.c')
