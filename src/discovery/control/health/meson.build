control_sources += files('health.c', 'health_again.c', 'health_alias.c', 'health_lease.c', 'health_ap_store.c')
