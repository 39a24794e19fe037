core_sources += files('stream_restore.c', 'stream_batch.c', 'stream_config.c', 'stream_directory.c', 'stream_open.c',
  'stream_publish.c', 'stream_purge.c', 'stream_read.c', 'stream_remove.c', 'stream_rows.c', 'stream_tick.c',
  'stream_work.c', 'stream_marker.c', 'stream_history.c', 'stream_origin.c', 'stream_relay.c')
