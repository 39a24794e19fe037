app_sources += files('agent_server.c', 'agent_server_keyring.c')
