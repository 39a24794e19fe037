# Layer serve: may use all above, never another door; web is what the HTTP doors share.
serve_sources = []
serve_deps = [base_dep, core_dep, proto_dep, io_dep, proxy_dep, node_dep, control_dep, dependency('jansson'),
  dependency('zlib', version: '>=1.2.12'), dependency('libxcrypt')]
foreach module : [
  'web',
  'api',
  'console',
  'consul',
  'dns',
  'eureka',
  'gateway',
  'loki',
  'nats',
  'jetstream',
  'syslog',
  'zookeeper',
]
  subdir(module)
endforeach
serve_inc = include_directories('.')
serve_lib = static_library('serve', serve_sources, include_directories: serve_inc, dependencies: serve_deps,
  implicit_include_directories: false)
serve_dep = declare_dependency(link_with: serve_lib, include_directories: serve_inc, dependencies: serve_deps)
