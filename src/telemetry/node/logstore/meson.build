node_sources += files(
  'logstore.c',
  'logstore_jobs.c',
  'logstore_files.c',
  'logstore_in.c',
  'logstore_out.c',
  'logstore_peers.c',
  'logstore_purge.c',
  'logstore_put.c',
  'logstore_units.c',
)
