core_sources += files('secret_text.c')
