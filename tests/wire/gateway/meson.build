# Wire tests of gateway. tests/wire/meson.build describes the table.
rows = {
  'wire_auth': {},
  'wire_bodies': {},
  'wire_breaker': {},
  'wire_gateway': {'tags': ['smoke']},
  'wire_gateway_file': {},
  'wire_gateway_load': {},
  'wire_gateway_npm': {'script': 'gateway_test.py', 'args': [flotilla_exe, 'npm', wire_build / 'gateway_npm']},
  'wire_grpc': {},
  'wire_hostile': {'tags': ['smoke']},
  'wire_http2': {'tags': ['smoke']},
  'wire_https': {},
  'wire_observe': {},
  'wire_public': {},
  'wire_routes': {},
  'wire_tcp': {},
  'wire_static': {'timeout': 600},
}
