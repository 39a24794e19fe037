app_sources += files(
  'agent_conf.c',
  'agent_conf_address.c',
  'agent_conf_args.c',
  'agent_conf_define.c',
  'agent_conf_keys.c',
  'agent_conf_limits.c',
  'agent_conf_plan.c',
  'agent_conf_watch.c',
)
