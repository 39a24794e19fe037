cli_sources += files(
  'restore_archive.c',
  'restore_get.c',
  'restore_grant.c',
  'restore_old_machine.c',
  'restore_own_dump.c',
  'restore_replicas.c',
  'restore_select.c',
  'restore_state.c',
  'volume_restore.c',
)
