lib_sources += files('netplan.c', 'netplan_names.c', 'netplan_rules.c')
