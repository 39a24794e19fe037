cli_sources += files(
  'offsite.c',
  'offsite_archive.c',
  'offsite_backup.c',
  'offsite_dump.c',
  'offsite_copies.c',
  'offsite_loader.c',
  'offsite_process.c',
  'offsite_replay.c',
  'offsite_repository.c',
  'offsite_restic.c',
  'offsite_retention.c',
  'offsite_volume.c',
)
