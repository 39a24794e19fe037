app_sources += files('host.c', 'relay.c', 'roster.c', 'steward.c', 'steward_define.c')
