# Layer base: may use nothing of ours.
base_sources = []
base_deps = []
foreach module : [
  'err',
  'check',
  'mem',
  'bytes',
  'list',
  'map',
  'heap',
  'rnd',
  'crc',
  'json',
  'metrics',
  'text',
  'hcl',
  'clk',
  'mutex',
  'spsc',
  'ring',
  'progress',
  'log',
]
  subdir(module)
endforeach
base_inc = include_directories('.')
base_lib = static_library('base', base_sources, include_directories: base_inc, dependencies: base_deps,
  implicit_include_directories: false)
base_dep = declare_dependency(link_with: base_lib, include_directories: base_inc, dependencies: base_deps)
