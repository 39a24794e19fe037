# Unit tests of nacos. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'proto', 'names': ['nacos_envelope']},
  {'layer': 'lib', 'names': ['nacos_document']},
]
