cli_sources += files(
  'cli.c',
  'cli_archive.c',
  'cli_all_members.c',
  'cli_columns.c',
  'cli_confirm.c',
  'cli_download.c',
  'cli_dump.c',
  'cli_import.c',
  'cli_progress.c',
  'cli_project.c',
  'cli_run.c',
  'cli_view.c',
)
