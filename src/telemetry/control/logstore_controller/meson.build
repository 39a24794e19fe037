control_sources += files('logstore_controller.c')
