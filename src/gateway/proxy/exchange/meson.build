proxy_sources += files('answer.c', 'attempt.c', 'body.c', 'body_buffer.c', 'exchange.c', 'fallback.c', 'grpc.c',
  'interim.c', 'keep.c', 'long_lived.c', 'tcp.c', 'tunnel.c')
