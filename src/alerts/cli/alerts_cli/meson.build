cli_sources += files('alerts_cli.c', 'cli_alerts.c', 'cli_rules.c', 'cli_rules_import.c',
  'cli_rule_names.c')
