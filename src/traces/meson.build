# The modules of traces: Zipkin, Jaeger and the service map.
modules = [
  'proto/zipkin',
  'lib/trace',
  'control/call_counter',
  'serve/traces_api',
  'serve/zipkin_api',
  'cli/traces_cli',
]
