io_sources += files('regex.c')
io_deps += dependency('libpcre2-8', version: '>=10.34')
