core_sources += files('ap_audit.c', 'ap_failure_detector.c', 'ap_index.c', 'ap_maintenance.c', 'ap_mass_failure.c', 'ap_record.c',
  'ap_replication.c', 'ap_save.c', 'ap_store.c', 'ap_version_vector.c')
