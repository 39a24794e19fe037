# Layer core: may use base.
core_sources = []
core_deps = [base_dep]
foreach module : [
  'table',
  'apply',
  'setting',
  'level',
  'tomb',
  'kv',
  'registry',
  'shape',
  'balance',
  'breaker',
  'flap',
  'limit',
  'budget',
  'copies',
  'route',
  'policy',
  'traffic',
  'member',
  'outside',
  'group',
  'session',
  'tree',
  'watch',
  'subject',
  'soft',
  'access',
  'filter',
  'share',
  'lock',
  'query',
  'coordinate',
  'txn',
  'event',
  'stream',
  'consumer',
  'manifest',
  'fleet',
  'restore',
  'tidy',
  'terms',
  'machine',
  'raft',
]
  subdir(module)
endforeach
core_inc = include_directories('.')
core_lib = static_library('core', core_sources, include_directories: core_inc, dependencies: core_deps,
  implicit_include_directories: false)
core_dep = declare_dependency(link_with: core_lib, include_directories: core_inc, dependencies: core_deps)
