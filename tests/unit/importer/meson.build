# Unit tests of importer. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'cli', 'names': ['compose_replace', 'compose_sharing', 'compose', 'project_rules']},
]
