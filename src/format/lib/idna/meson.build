lib_sources += files('idna.c')
lib_deps += dependency('libidn2')
