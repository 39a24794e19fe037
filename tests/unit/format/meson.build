# Unit tests of format. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'proto', 'names': ['request_pack']},
  {'layer': 'core', 'names': ['timezone']},
  {'layer': 'lib', 'names': ['doc_row', 'doc_yaml', 'format_limits', 'json_in', 'decompress', 'tar_reader'], 'timeout': 180},
]
