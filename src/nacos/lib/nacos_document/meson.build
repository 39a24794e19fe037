lib_sources += files('nacos_document.c')
lib_deps += dependency('openssl', version: '>=3.0')
