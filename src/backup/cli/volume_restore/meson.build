cli_sources += files(
  'restore_get.c',
  'restore_replicas.c',
  'restore_select.c',
  'restore_state.c',
  'volume_restore.c',
)
