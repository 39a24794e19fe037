# The modules of importer: reads users' projects, and writes their service files.
modules = [
  'cli/compose',
  'cli/importer_cli',
  'cli/project_init',
  'cli/project_template',
]
