control_sources += files('rule_recorder.c')
