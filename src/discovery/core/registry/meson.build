core_sources += files('registry_node_command.c', 'registry_apply.c', 'registry_check.c', 'registry_codec.c', 'registry_command.c',
  'registry_entry.c', 'registry_find.c', 'registry_key.c', 'registry_limits.c', 'registry_mode.c', 'registry_read.c',
  'registry_bridge.c', 'registry_store.c', 'registry_url_redaction.c')
