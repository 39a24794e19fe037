control_sources += files('gossip.c', 'gossip_file.c', 'gossip_members.c', 'gossip_token_use.c',
  'gossip_wait.c')
