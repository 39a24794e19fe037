# Wire tests of backup. tests/wire/meson.build describes the table.
rows = {
  'wire_scratch': {'timeout': 300},
  'wire_add': {},
  'wire_volume_parts': {'timeout': 600},
  'wire_copies': {'timeout': 900, 'tags': ['unsanitized']},
}
