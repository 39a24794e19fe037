io_sources += files('file.c', 'file_replace.c', 'password_prompt.c')
