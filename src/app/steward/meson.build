app_sources += files('host.c', 'roster.c', 'steward.c', 'steward_define.c')
