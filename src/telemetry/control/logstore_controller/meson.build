control_sources += files('logstore_controller.c', 'logstore_controller_evictions.c', 'metric_files.c')
