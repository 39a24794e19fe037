control_sources += files('search.c', 'search_plan.c', 'search_calls.c', 'search_metric_aggregates.c', 'search_merge.c',
  'search_lines.c', 'search_members.c', 'search_query.c', 'search_replies.c', 'search_run.c', 'search_dedup.c',
  'search_counts.c', 'search_overlaps.c', 'search_unit.c', 'search_warnings.c', 'search_series.c',
  'search_sessions.c')
