# Wire tests of cluster. tests/wire/meson.build describes the table.
rows = {
  'wire_access': {'tags': ['smoke']},
  'wire_addresses': {'tags': ['released'], 'timeout': 1500, 'priority': 1},
  'wire_backup': {'parts': 3, 'priority': 2},
  'wire_ca': {'parts': 2, 'args': [wire_program, wall_clock_lib]},
  'wire_clocks': {'tags': ['released'], 'parts': 2, 'args': [wire_program, wall_clock_lib], 'timeout': 900,
    'priority': 1},
  'wire_cluster_limits': {'tags': ['released']},
  'wire_forward': {'timeout': 400},
  'wire_groups': {'parts': 2, 'timeout': 500, 'priority': 2},
  'wire_machines': {'tags': ['smoke'], 'timeout': 400},
  'wire_members': {'parts': 3, 'timeout': 400, 'priority': 2},
  'wire_origin': {},
  'wire_new_cluster': {},
  'wire_requests': {'tags': ['released']},
  'wire_restore': {'parts': 2, 'timeout': 400, 'priority': 1},
  'wire_gc': {},
}
