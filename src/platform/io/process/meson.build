io_sources += files('capture.c', 'child.c', 'descriptors.c', 'owner.c', 'process.c', 'usage.c')
