core_sources += files('problem.c', 'problem_list.c', 'problem_report.c')
