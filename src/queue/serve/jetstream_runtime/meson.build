serve_sources += files('advisory.c', 'js_batch.c', 'js_config.c', 'js_directory.c', 'js_suspend.c', 'js_home.c',
  'js_maintenance.c', 'js_metrics.c', 'js_forward.c', 'js_placement.c', 'js_publish.c', 'js_request.c', 'js_state_query.c',
  'js_mirror_config.c', 'js_mirror_relay.c', 'js_storage_usage.c', 'js_dead_letter_watch.c')
