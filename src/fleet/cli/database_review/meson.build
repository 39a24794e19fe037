cli_sources += files('database_review.c')
