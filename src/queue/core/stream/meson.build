core_sources += files('stream_restore.c', 'stream_batch.c', 'stream_config.c', 'stream_directory.c', 'stream_cache.c',
  'stream_publish.c', 'stream_purge.c', 'stream_read.c', 'stream_retention.c', 'stream_rows.c', 'stream_maintenance.c',
  'stream_apply.c', 'stream_delete_marker.c', 'stream_history.c', 'stream_origin.c', 'stream_mirror_relay.c',
  'stream_hold.c', 'stream_message_ttl.c')
