cli_sources += files('wal_archive_catalog.c', 'wal_archive_parts.c', 'wal_archive_workers.c', 'wal_archiver.c')
