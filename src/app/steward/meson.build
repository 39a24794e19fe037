app_sources += files('host.c', 'relay.c', 'roster.c', 'steward.c', 'steward_alone.c', 'steward_define.c')
