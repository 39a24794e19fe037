# Layer app: the only place that knows everything. The file with main() stays out of the library, so that tests can
# link the rest; the program itself is declared in the root, which puts it at build/flotilla.
app_sources = []
app_deps = [base_dep, core_dep, proto_dep, io_dep, proxy_dep, node_dep, control_dep, serve_dep]
foreach module : [
  'flags',
  'grid',
  'ports',
  'config',
  'remedy',
  'client',
  'upload',
  'dialer',
  'keeper',
  'courier',
  'zoo',
  'agent_conf',
  'nats_conf',
  'wiring',
  'sweep',
  'site',
  'join',
  'doctor',
  'agent_server',
  'agent_sync',
  'agent',
  'dev',
  'cli',
]
  subdir(module)
endforeach
subdir('main')
app_inc = include_directories('.')
app_lib = static_library('app', app_sources, include_directories: app_inc, dependencies: app_deps,
  c_args: '-DFLOTILLA_VERSION="@0@"'.format(meson.project_version()), implicit_include_directories: false)
app_dep = declare_dependency(link_with: app_lib, include_directories: app_inc, dependencies: app_deps)
