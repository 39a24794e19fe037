cli_sources += files('cli_alerts.c', 'cli_deletions.c', 'cli_logs.c', 'cli_logs_follow.c', 'cli_logs_plot.c', 'cli_logs_show.c', 'cli_rules.c',
  'cli_rules_import.c', 'logs_cli.c')
