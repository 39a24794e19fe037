# Wire tests of discovery. tests/wire/meson.build describes the table.
rows = {
  'wire_access_instances': {'timeout': 600},
  'wire_checks': {'tags': ['smoke']},
  'wire_discovery': {'tags': ['smoke']},
  'wire_dns': {'tags': ['smoke']},
  'wire_dns_far': {},
  'wire_eureka': {'tags': ['smoke'], 'priority': 1},
  'wire_eureka_instances': {},
  'wire_eureka_npm': {'script': 'eureka_test.py', 'args': [flotilla_exe, 'npm', wire_build / 'eureka_npm'],
    'priority': 1},
  'wire_import_eureka': {'timeout': 400},
  'wire_curator_mirror': {'args': [flotilla_exe, wire_build / 'mirror']},
  'wire_names': {},
  'wire_prepared_query': {},
  'wire_registry': {'timeout': 400},
  'wire_service': {},
  'wire_services': {'tags': ['smoke']},
}
