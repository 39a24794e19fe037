# Unit tests of backup. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'core', 'names': ['backup_record', 'copy_placement', 'key_file', 'retention', 'wal_chain']},
  {'layer': 'core', 'names': ['restore_recovery'], 'with': core_rigs},
  {'layer': 'cli', 'names': ['backup_script']},
]
