cli_sources += files('project_add.c', 'project_database.c', 'project_edit.c', 'project_files.c', 'project_init.c', 'project_load.c', 'project_modernize.c', 'project_rules.c', 'project_template.c')
cli_sources += custom_target('project_templates', output: 'project_templates.c', depfile: 'project_templates.d',
  command: [find_program('python3'), meson.project_source_root() / 'tools/embed.py', 'templates', meson.project_source_root(), '@OUTPUT@', '@DEPFILE@'])
