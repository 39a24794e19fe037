# Wire tests of consul. tests/wire/meson.build describes the table.
rows = {
  'wire_agent': {},
  'wire_agent_settings': {},
  'wire_agent_store': {'tags': ['released'], 'timeout': 1200},
  'wire_consul': {'tags': ['smoke'], 'args': [], 'protocol': 'exitcode'},
  'wire_consul_agent': {},
  'wire_consul_index': {'tags': ['smoke']},
  'wire_consul_move': {},
  'wire_consul_npm': {'tags': ['smoke'], 'script': 'npm_test.py', 'args': [wire_build / 'clients'],
    'protocol': 'exitcode'},
  'wire_consul_waits': {},
  'wire_import_consul': {'timeout': 400},
  'wire_keyring': {},
  'wire_locks': {'tags': ['smoke']},
  'wire_login': {},
  'wire_operator': {},
  'wire_same_id': {},
}
