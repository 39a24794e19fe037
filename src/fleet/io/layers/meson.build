io_sources += files('layers.c', 'layers_convert.c', 'layers_extract.c', 'layers_filter.c', 'layers_request.c')
