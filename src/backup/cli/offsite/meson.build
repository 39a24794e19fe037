cli_sources += files(
  'offsite.c',
  'offsite_backup.c',
  'offsite_process.c',
  'offsite_repository.c',
  'offsite_restic.c',
  'offsite_volume.c',
)
