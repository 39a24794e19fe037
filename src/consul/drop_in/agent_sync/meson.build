app_sources += files(
  'agent_sync.c',
  'agent_sync_no_cluster.c',
  'agent_sync_define.c',
  'agent_sync_file.c',
  'agent_sync_settings.c',
  'keyring.c',
  'relay.c',
  'roster.c',
  'roster_file.c',
)
