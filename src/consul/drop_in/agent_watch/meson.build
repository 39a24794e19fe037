app_sources += files('agent_watch.c', 'agent_watch_data.c', 'agent_watch_handler.c', 'agent_watch_query.c')
