# Layer io: may use base core proto.
io_sources = []
io_deps = [base_dep, core_dep, proto_dep, threads_dep, dependency('liburing', version: '>=2.3')]
foreach module : [
  'net',
  'file',
  'loop',
  'names',
  'process',
  'cgroup',
  'shim',
  'http',
  'store',
  'disk',
  'wal',
  'blocks',
  'segment',
  'part',
  'secret',
  'seal',
  'tls',
  'conn',
  'prober',
  'visit',
  'json',
  'jwt',
  'xml',
  'regex',
  'pipeline',
  'evaluate',
  'doc',
  'archive',
  'unpack',
  'artifact',
]
  subdir(module)
endforeach
io_inc = include_directories('.')
io_lib = static_library('io', io_sources, include_directories: io_inc, dependencies: io_deps,
  implicit_include_directories: false)
io_dep = declare_dependency(link_with: io_lib, include_directories: io_inc, dependencies: io_deps)
