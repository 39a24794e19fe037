# Layer proto: may use base.
proto_sources = []
proto_deps = [base_dep]
foreach module : [
  'dnsmsg',
  'grpc',
  'http1',
  'jute',
  'lines',
  'promtext',
  'logql',
  'lokimsg',
  'natsmsg',
  'otlp',
  'protobuf',
  'syslogmsg',
  'websocket',
]
  subdir(module)
endforeach
proto_inc = include_directories('.')
proto_lib = static_library('proto', proto_sources, include_directories: proto_inc, dependencies: proto_deps,
  implicit_include_directories: false)
proto_dep = declare_dependency(link_with: proto_lib, include_directories: proto_inc, dependencies: proto_deps)
