control_sources += files('token_expiry.c')
