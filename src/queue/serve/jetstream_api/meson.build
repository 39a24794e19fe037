serve_sources += files('js_api.c', 'js_stream_admin.c', 'js_consumer.c', 'js_consumer_config.c', 'js_message_get.c', 'js_stream_info.c',
  'js_replay_import.c', 'js_permissions.c', 'js_stream_details.c', 'js_backup.c', 'js_restore.c', 'js_snapshot_consumer.c')
