control_sources += files('discovery.c', 'discovery_heartbeat_note_limit.c', 'discovery_ejected.c',
  'discovery_health.c', 'discovery_lease.c', 'discovery_plan.c', 'discovery_consistency.c',
  'discovery_ap_store.c', 'discovery_reconcile.c', 'discovery_flap_monitor.c',
  'discovery_write.c', 'discovery_list_reads.c', 'discovery_znodes.c')
