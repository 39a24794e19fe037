# Wire tests of importer. tests/wire/meson.build describes the table.
rows = {
  'wire_compose': {'timeout': 900},
  'wire_compose_replace': {},
  'wire_helpers': {},
  'wire_init_again': {},
  'wire_init_compose': {},
  'wire_init_declarations': {'priority': 1},
  'wire_init_examples': {},
  'wire_init_go': {},
  'wire_init_java': {},
  'wire_init_keys': {},
  'wire_init_node': {},
  'wire_init_php': {},
  'wire_init_python': {},
  'wire_modernize': {},
}
