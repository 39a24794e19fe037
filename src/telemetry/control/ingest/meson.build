control_sources += files('ingest.c', 'ingest_series.c', 'ingest_unique.c', 'ingest_values.c')
