core_sources += files('receiver_secrets.c')
