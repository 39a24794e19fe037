core_sources += files('auth_policy.c', 'auth_set.c')
