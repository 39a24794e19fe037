control_sources += files('health.c', 'health_again.c', 'health_lease.c', 'health_probe.c', 'health_soft.c')
