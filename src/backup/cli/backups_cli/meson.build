cli_sources += files(
  'backups_cli.c',
  'backups_run.c',
  'backups_session.c',
  'backups_sftp.c',
  'backups_show.c',
)
