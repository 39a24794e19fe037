control_sources += files('secret_manager.c', 'secret_manager_pinning.c')
