# The modules of backup: scheduled backups, their verification, and restores.
modules = [
  'core/backup_record',
  'core/backup_script',
  'core/copy_placement',
  'core/restore_recovery',
  'core/retention',
  'core/shutdown_evidence',
  'control/backup_scheduler',
  'cli/archive_backup',
  'cli/state_backup',
  'cli/offsite',
  'cli/volume_lock',
  'cli/volume_restore',
  'cli/cluster_restore',
  'cli/volume_cli',
  'cli/backup_verify',
  'cli/backups_cli',
]
