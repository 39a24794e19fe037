# Wire tests of backup. tests/wire/meson.build describes the table.
rows = {
  'wire_environment_names': {'timeout': 600},
  'wire_volume_restore': {'timeout': 600},
  'wire_verify': {'timeout': 900, 'tags': ['slow']},
  'wire_scratch': {'timeout': 300},
  'wire_add': {},
  'wire_connect': {},
  # make check-backups runs all cases.
  'wire_databases': {'args': [wire_program, 'postgres_loads_roles_databases_and_extensions_and_keeps_its_password'], 'tags': ['slow']},
  'wire_add_ha': {},
  'wire_replicas': {'timeout': 300},
  'wire_volume_parts': {'timeout': 600},
  'wire_copies': {'timeout': 900, 'tags': ['unsanitized']},
  'wire_cluster_restore': {'timeout': 600, 'tags': ['slow']},
  'wire_released_backup': {'timeout': 600, 'tags': ['released']},
}
