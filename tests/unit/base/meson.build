# Unit tests of base. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'base', 'names': ['bytes', 'check', 'crc', 'err', 'heap', 'helpers', 'ip_set', 'json', 'list', 'log', 'map',
    'mem', 'metrics', 'ring', 'rnd', 'spsc', 'text']},
  # The linearizability checker of the simulator and the chaos tests depends on base only.
  {'layer': 'base', 'names': ['linear'], 'sources': files('../../lib/linear.c')},
]
