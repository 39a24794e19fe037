cli_sources += files(
  'backups_cli.c',
  'backups_run.c',
)
