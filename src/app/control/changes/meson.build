control_sources += files(
  'changes.c',
  'changes_conditions.c',
  'changes_deployments.c',
  'changes_filter.c',
  'changes_keys.c',
  'changes_store.c',
  'changes_scan.c',
  'changes_record.c',
  'changes_services.c',
)
