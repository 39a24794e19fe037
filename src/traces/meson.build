# The modules of traces: Zipkin, Jaeger and the service map.
modules = [
  'proto/zipkin',
  'lib/trace',
]
