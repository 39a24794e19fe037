lib_sources += files('doc_services.c', 'dotenv.c', 'doc_database.c', 'doc_edition.c', 'doc_environment.c', 'doc_manifest.c', 'doc_manifest_keys.c', 'span_destination.c')
