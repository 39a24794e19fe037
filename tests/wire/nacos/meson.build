# Wire tests of nacos. tests/wire/meson.build describes the table.
rows = {
  'wire_nacos_config': {},
  'wire_nacos_import': {},
  'wire_nacos_transport': {'tags': ['smoke']},
}
