cli_sources += files('project_template.c')
cli_sources += custom_target('project_templates', output: 'project_templates.c', depfile: 'project_templates.d',
  command: [find_program('python3'), meson.project_source_root() / 'tools/embed.py', 'templates', meson.project_source_root(), '@OUTPUT@', '@DEPFILE@'])
