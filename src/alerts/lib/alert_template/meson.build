lib_sources += files('alert_template.c')
