control_sources += files('problem_monitor.c')
