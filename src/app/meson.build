# The modules of app: main, configuration, operator tools and the console.
modules = [
  'core/app_machine',
  'control/changes',
  'control/problem_sources',
  'serve/app_api',
  'serve/console',
  'server/app_server',
  'server/config',
  'server/main',
  'server/wiring',
  'tools/cli',
  'tools/compat_cli',
  'tools/dev',
  'tools/doctor',
  'tools/join',
  'tools/local_node',
  'tools/cleanup',
]
