# Unit tests of nacos. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'core', 'names': ['nacos_instance']},
  {'layer': 'proto', 'names': ['nacos_envelope']},
  {'layer': 'lib', 'names': ['nacos_document']},
]
