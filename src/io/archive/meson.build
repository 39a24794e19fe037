io_sources += files('archive.c')
io_deps += dependency('zlib')
