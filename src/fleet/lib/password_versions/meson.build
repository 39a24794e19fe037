lib_sources += files('password_versions.c')
