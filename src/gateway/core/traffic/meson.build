core_sources += files(
  'traffic.c',
  'traffic_fleet.c',
  'traffic_guard.c',
  'traffic_guard_index.c',
  'traffic_history.c',
  'traffic_match.c',
  'traffic_order.c',
  'traffic_plan.c',
  'traffic_read.c',
  'traffic_rule.c',
  'traffic_show.c',
  'traffic_table.c',
)
