lib_sources += files('deletion.c', 'deletion_row.c')
