app_sources += files('dev.c', 'dev_child.c', 'dev_command.c', 'dev_partition.c', 'dev_demo.c', 'dev_fleet.c', 'dev_guide.c', 'dev_queue.c',
  'dev_shop.c', 'dev_cleanup.c', 'dev_tour.c')
app_sources += custom_target('dev_demo_files', output: 'dev_demo_files.c', depfile: 'dev_demo_files.d',
  command: [find_program('python3'), meson.project_source_root() / 'tools/embed.py', 'demo', meson.project_source_root(), '@OUTPUT@', '@DEPFILE@'])
