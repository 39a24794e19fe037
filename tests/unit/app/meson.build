# Unit tests of app. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'core', 'names': ['machine', 'machine_table', 'restore'], 'with': core_rigs, 'timeout': 180},
  {'layer': 'serve', 'names': ['api'], 'with': doors_rig, 'backends': node_backends, 'timeout': 180},
  {'layer': 'server', 'names': ['config', 'subsystems']},
  {'layer': 'tools', 'names': ['cli', 'cli_dump', 'join']},
]
