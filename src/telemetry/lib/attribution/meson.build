lib_sources += files('attribution_batch.c', 'attribution_query.c')
