# Wire tests of nacos. tests/wire/meson.build describes the table.
rows = {
  'wire_nacos_config': {},
  'wire_nacos_import': {},
  'wire_nacos_listener': {},
  'wire_nacos_naming': {},
  'wire_nacos_push': {},
  'wire_nacos_transport': {'tags': ['smoke']},
}
