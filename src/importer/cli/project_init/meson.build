cli_sources += files('project_add.c', 'project_database.c', 'project_edit.c', 'project_files.c', 'project_init.c', 'project_modernize.c', 'project_rules.c', 'project_rules_host.c', 'project_rules_values.c')
cli_sources += custom_target('project_rule_files', output: 'project_rule_files.c', depfile: 'project_rule_files.d',
  command: [find_program('python3'), meson.project_source_root() / 'tools/embed.py', 'rules', meson.project_source_root(), '@OUTPUT@', '@DEPFILE@'])
cli_deps += dependency('lua5.4')
