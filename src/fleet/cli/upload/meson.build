cli_sources += files('upload_gitignore.c', 'upload_helpers.c', 'upload_permissions.c', 'upload_prepare.c', 'upload_review.c', 'upload.c')
