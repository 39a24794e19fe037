lib_sources += files('project_scope.c', 'project_scope_conflicts.c')
