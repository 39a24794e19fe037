node_sources += files(
  'logstore.c',
  'logstore_tasks.c',
  'logstore_evict.c',
  'logstore_files.c',
  'logstore_forward.c',
  'logstore_senders.c',
  'logstore_receive.c',
  'logstore_send.c',
  'logstore_peers.c',
  'logstore_purge.c',
  'logstore_put.c',
  'logstore_units.c',
)
