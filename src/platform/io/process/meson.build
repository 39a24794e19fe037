io_sources += files('capture.c', 'child.c', 'crash.c', 'descriptors.c', 'owner.c', 'process.c', 'program.c',
  'stall.c', 'usage.c', 'watchdog.c')
