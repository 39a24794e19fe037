serve_sources += files('advisory.c', 'js_batch.c', 'js_config.c', 'js_directory.c', 'js_suspend.c', 'js_home.c',
  'js_maintenance.c', 'js_metrics.c', 'js_forward.c', 'js_place.c', 'js_publish.c', 'js_request.c', 'js_survey.c',
  'js_origins.c', 'js_relay.c', 'js_usage.c')
