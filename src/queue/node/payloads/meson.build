node_sources += files(
  'payloads.c',
  'payloads_backup.c',
  'payloads_maintenance.c',
  'payloads_truncate.c',
  'payloads_hooks.c',
  'payloads_lane.c',
  'payloads_offload.c',
  'payloads_repair.c',
  'payloads_read.c',
  'payloads_rows.c',
  'payloads_write_buffer.c',
  'payloads_completeness.c',
)
