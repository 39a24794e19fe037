lib_sources += files('regex.c', 'regex_alternation.c', 'regex_go.c', 'regex_translate.c')
lib_deps += dependency('libpcre2-8', version: '>=10.34')
