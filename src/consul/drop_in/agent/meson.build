app_sources += files(
  'agent.c',
  'agent_adopt.c',
  'agent_catalog.c',
  'agent_checks.c',
  'agent_dns.c',
  'agent_entry.c',
  'agent_forward.c',
  'agent_link.c',
  'agent_local.c',
  'agent_local_read.c',
  'agent_store.c',
)
