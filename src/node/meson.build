# Layer node: may use base core proto io.
node_sources = []
node_deps = [base_dep, core_dep, proto_dep, io_dep]
foreach module : [
  'jobs',
  'peers',
  'lanes',
  'transfer',
  'recover',
  'engine',
  'catalog',
  'payloads',
  'logstore',
  'node',
]
  subdir(module)
endforeach
node_inc = include_directories('.')
node_lib = static_library('node', node_sources, include_directories: node_inc, dependencies: node_deps,
  implicit_include_directories: false)
node_dep = declare_dependency(link_with: node_lib, include_directories: node_inc, dependencies: node_deps)
