cli_sources += files('cli_deletions.c', 'cli_logs.c', 'cli_logs_follow.c', 'cli_logs_plot.c', 'logs_cli.c')
