lib_sources += files('archive.c', 'tar.c', 'tar_reader.c', 'zip_reader.c')
lib_deps += dependency('zlib')
