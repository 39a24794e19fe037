io_sources += files('capture.c', 'child.c', 'crash.c', 'descriptors.c', 'owner.c', 'proc_list.c', 'process.c',
  'program.c', 'process_progress.c', 'stall.c', 'usage.c', 'watchdog.c')
