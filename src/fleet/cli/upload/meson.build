cli_sources += files('upload_permissions.c', 'upload_review.c', 'upload.c')
