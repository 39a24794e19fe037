app_sources += files(
  'agent_sync.c',
  'agent_sync_no_cluster.c',
  'agent_sync_definitions.c',
  'agent_sync_settings.c',
  'discovery_timeout.c',
  'keyring.c',
  'dns_relay.c',
  'server_list.c',
  'server_list_file.c',
)
