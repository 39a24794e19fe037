app_sources += files('nats_conf_args.c', 'nats_conf_keys.c', 'nats_conf_mesh.c', 'nats_conf_plan.c', 'nats_conf_read.c', 'nats_conf_rejoin.c', 'nats_conf_store.c', 'nats_conf_users.c')
