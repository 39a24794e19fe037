lib_sources += files('static_site.c')
