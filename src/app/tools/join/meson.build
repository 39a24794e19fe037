app_sources += files('join.c', 'join_invite.c', 'join_precheck.c', 'join_common.c')
