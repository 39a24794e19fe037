core_sources += files('disk_budget.c')
