app_sources += files(
  'agent.c',
  'agent_adopt.c',
  'agent_anti_entropy.c',
  'agent_checks.c',
  'agent_dns.c',
  'agent_entry.c',
  'agent_forward.c',
  'agent_rpc.c',
  'agent_local_write.c',
  'agent_local_read.c',
  'agent_store.c',
)
