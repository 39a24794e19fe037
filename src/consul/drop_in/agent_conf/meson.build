app_sources += files(
  'agent_conf.c',
  'agent_conf_address.c',
  'agent_conf_read_files_and_args.c',
  'agent_conf_service_definitions.c',
  'agent_conf_parse_settings.c',
  'agent_conf_limits.c',
  'agent_conf_plan.c',
  'agent_conf_watch.c',
)
