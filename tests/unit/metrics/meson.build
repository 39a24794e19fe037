# Unit tests of metrics. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'control', 'names': ['scrape'], 'timeout': 120},
]
