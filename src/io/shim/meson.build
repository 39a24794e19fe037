io_sources += files('launch.c', 'life.c', 'lines.c', 'mask.c', 'setting.c', 'shim.c', 'shim_link.c',
  'shim_main.c', 'spawner.c', 'spawner_main.c', 'spool.c', 'view.c', 'wire.c')
