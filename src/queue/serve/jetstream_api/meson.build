serve_sources += files('js_api.c', 'js_change.c', 'js_consumer.c', 'js_consumer_config.c', 'js_get.c', 'js_info.c',
  'js_move.c', 'js_permissions.c', 'js_details.c')
