io_sources += files('capture.c', 'child.c', 'descriptors.c', 'owner.c', 'process.c', 'program.c', 'usage.c')
