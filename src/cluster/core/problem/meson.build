core_sources += files('flapping.c', 'problem.c', 'problem_list.c', 'problem_report.c')
