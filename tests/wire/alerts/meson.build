# Wire tests of alerts. tests/wire/meson.build describes the table.
rows = {
  'wire_alerts': {'timeout': 600},
  'wire_alerts_upgrade': {'tags': ['released'], 'timeout': 1200},
  'wire_builtin_rules': {},
  'wire_heartbeat': {},
  'wire_receiver_encryption': {},
}
