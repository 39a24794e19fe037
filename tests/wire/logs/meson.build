# Wire tests of logs. tests/wire/meson.build describes the table.
rows = {
  'wire_access_log': {'tags': ['released'], 'timeout': 1200},
  'wire_deleted_files': {},
  'wire_deletion_upgrade': {'tags': ['released'], 'timeout': 1200},
  'wire_entries': {},
  'wire_eviction': {'args': [wire_program, faultfs_lib], 'timeout': 600},
  'wire_loki': {'tags': ['smoke']},
  'wire_senders': {'args': [wire_program, wire_build / 'senders']},
}
