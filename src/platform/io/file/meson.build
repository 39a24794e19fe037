io_sources += files('file.c', 'password_prompt.c')
