# Unit tests of zookeeper. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'proto', 'names': ['jute']},
  {'layer': 'core', 'names': ['watch'], 'with': core_rigs, 'timeout': 180},
  {'layer': 'serve', 'names': ['zookeeper'], 'with': [mem_node_stub, no_discovery_stub]},
  {'layer': 'drop_in', 'names': ['zoo']},
]
