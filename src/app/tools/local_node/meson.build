app_sources += files('local_node.c', 'local_node_clear.c', 'local_node_settings.c', 'local_node_unit.c',
  'local_node_upgrade.c', 'local_node_user_data.c')
