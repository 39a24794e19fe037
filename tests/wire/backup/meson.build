# Wire tests of backup. tests/wire/meson.build describes the table.
rows = {
  'wire_environment_names': {'timeout': 600},
  'wire_project_token': {'timeout': 600},
  'wire_volume_restore': {'timeout': 600},
  'wire_verify': {'timeout': 900, 'tags': ['slow']},
  'wire_scratch': {'timeout': 300},
  'wire_add': {},
  'wire_connect': {},
  # make check-backups runs all cases of the next three.
  'wire_databases': {'args': [wire_program, 'postgres_loads_roles_databases_and_extensions_and_keeps_its_password'], 'tags': ['slow']},
  'wire_recipes': {'args': [wire_program, 'postgres_has_no_superuser_for_the_application_and_takes_any_password',
                            'an_import_never_exchanges_a_running_database_for_an_empty_one',
                            'modernize_keeps_the_data_and_the_backups_of_a_pasted_postgres',
                            'postgres_moves_to_another_major_version_or_keeps_serving'], 'timeout': 900, 'tags': ['slow']},
  'wire_point_in_time': {'args': [wire_program, 'a_dropped_table_comes_back_with_its_last_row'], 'timeout': 900, 'tags': ['slow']},
  'wire_add_ha': {},
  'wire_database_key': {},
  'wire_replicas': {'timeout': 300},
  'wire_volume_parts': {'timeout': 600},
  'wire_copies': {'timeout': 900, 'tags': ['unsanitized']},
  'wire_cluster_restore': {'timeout': 600, 'tags': ['slow']},
  'wire_released_backup': {'timeout': 600, 'tags': ['released']},
}
