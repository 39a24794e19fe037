lib_sources += files('project_planner.c', 'project_planner_conversion.c',
  'project_planner_order.c', 'project_planner_queue.c', 'project_planner_rollback.c', 'project_planner_service.c')
