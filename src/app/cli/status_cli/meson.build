cli_sources += files(
  'cli_status.c',
  'cli_status_images.c',
  'cli_status_problems.c',
  'cli_status_workloads.c',
)
