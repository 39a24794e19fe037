control_sources += files('ingest.c', 'ingest_series.c', 'ingest_dedup.c', 'ingest_label_limit.c',
                         'ingest_conflicts.c', 'ingest_service.c')
