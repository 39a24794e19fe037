# Layer control: compares wishes with what is and takes the next step. May use base core proto io node.
control_sources = []
control_deps = [base_dep, core_dep, proto_dep, io_dep, node_dep]
foreach module : [
  'health',
  'intake',
  'journal',
  'scrape',
  'supervisor',
  'rules',
  'numbers',
  'search',
  'tails',
  'members',
  'answers',
  'groups',
  'sessions',
  'discovery',
  'changes',
  'census',
  'news',
  'topics',
  'broker',
  'gossip',
  'callers',
  'expiry',
  'coordinates',
  'gauges',
  'queries',
  'locks',
  'beside',
  'duty',
  'seats',
  'releases',
  'mirror',
  'logs',
  'backlog',
  'advice',
  'deployer',
  'artifacts',
  'secrets',
]
  subdir(module)
endforeach
control_inc = include_directories('.')
control_lib = static_library('control', control_sources, include_directories: control_inc, dependencies: control_deps,
  implicit_include_directories: false)
control_dep = declare_dependency(link_with: control_lib, include_directories: control_inc, dependencies: control_deps)
