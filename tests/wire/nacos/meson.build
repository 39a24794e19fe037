# Wire tests of nacos. tests/wire/meson.build describes the table.
rows = {
  'wire_nacos_config': {},
  'wire_nacos_deployed': {},
  'wire_nacos_failover': {'priority': 1},
  'wire_nacos_import': {},
  'wire_nacos_listener': {},
  'wire_nacos_naming': {},
  'wire_nacos_open_api': {},
  'wire_nacos_projects': {},
  'wire_nacos_push': {},
  'wire_nacos_transport': {'tags': ['smoke']},
  'wire_nacos_upgrade': {'tags': ['released'], 'timeout': 1200},
}
