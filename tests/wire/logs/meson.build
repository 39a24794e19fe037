# Wire tests of logs. tests/wire/meson.build describes the table.
rows = {
  'wire_access_log': {'tags': ['released'], 'timeout': 1200},
  'wire_alerts': {'timeout': 600},
  'wire_alerts_upgrade': {'tags': ['released'], 'timeout': 1200},
  'wire_builtin_rules': {},
  'wire_deletion_upgrade': {'tags': ['released'], 'timeout': 1200},
  'wire_entries': {},
  'wire_loki': {'tags': ['smoke']},
  'wire_metrics': {'args': [flotilla_exe, wire_build / 'metrics'], 'timeout': 600},
  'wire_metrics_export': {'tags': ['smoke']},
  'wire_receiver_encryption': {},
  'wire_senders': {'args': [flotilla_exe, wire_build / 'senders']},
  'wire_spans': {'args': [flotilla_exe, wire_build / 'telemetry'], 'timeout': 600},
  'wire_trace_reading': {},
}
