proxy_sources += files('breaker.c', 'callers.c', 'deployed.c', 'endpoint.c', 'held.c', 'meter.c', 'multiplex.c',
  'multiplex_stream.c', 'names.c', 'policy.c', 'service.c', 'side_call.c', 'upstream.c')
