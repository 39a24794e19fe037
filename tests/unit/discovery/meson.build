# Unit tests of discovery. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'core', 'names': ['coordinate', 'flap', 'lock', 'prepared_query', 'registry', 'registry_model'],
    'with': core_rigs, 'timeout': 180},
  {'layer': 'node', 'names': ['catalog'], 'with': node_rigs, 'backends': node_backends, 'timeout': 600},
  {'layer': 'node', 'names': ['instance'], 'timeout': 30},
  {'layer': 'node', 'names': ['catalog_builder'], 'with': core_rigs, 'timeout': 120},
  {'layer': 'control', 'names': ['health'], 'with': node_rigs, 'backends': node_backends, 'timeout': 600},
  {'layer': 'control', 'names': ['list_reads']},
  {'layer': 'serve', 'names': ['eureka_view']},
  {'layer': 'serve', 'names': ['dns_caller'], 'with': node_rigs, 'backends': node_backends},
]
