app_sources += files('persona_address.c', 'persona_args.c', 'persona_define.c', 'persona_keys.c', 'persona_plan.c')
