# Unit tests of alerts. tests/unit/meson.build describes the table.
rows = [
  {'layer': 'control', 'names': ['alert_rules', 'problem_alerts']},
]
