# Unit tests of backup. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'core', 'names': ['backup_record']},
  {'layer': 'cli', 'names': ['backup_script']},
]
