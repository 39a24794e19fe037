core_sources += files(
  'consumer_ack.c', 'consumer_restore.c',
  'consumer_codec.c',
  'consumer_deliver.c',
  'consumer_filter_index.c',
  'consumer_pending.c',
  'consumer_page.c',
  'consumer_lifecycle.c',
  'consumer_read.c',
  'consumer_apply.c',
  'consumer_transfer.c',
)
