lib_sources += files('name_words.c')
