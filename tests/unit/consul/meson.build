# Unit tests of consul. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'core', 'names': ['txn'], 'with': core_rigs, 'timeout': 180},
  {'layer': 'io', 'names': ['addr_template', 'filter'], 'timeout': 180},
  {'layer': 'serve', 'names': ['consul', 'consul_fields', 'consul_locks', 'consul_rows', 'consul_snapshot'],
    'with': doors_rig, 'backends': node_backends, 'timeout': 180},
  {'layer': 'drop_in', 'names': ['agent_conf', 'server_list']},
]
