app_sources += files('zoo.c', 'zoo_plan.c')
