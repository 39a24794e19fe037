serve_sources += files('consul_agent.c', 'consul_register.c', 'consul_reregister.c')
