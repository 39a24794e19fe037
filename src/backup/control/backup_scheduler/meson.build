control_sources += files('backup_archive.c', 'backup_logs.c', 'backup_schedule.c', 'backup_scheduler.c', 'backup_sessions.c',
                         'backup_drill.c', 'backup_temp.c', 'backup_volumes.c', 'restore_locks.c')
