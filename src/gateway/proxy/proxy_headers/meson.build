proxy_sources += files('cors.c', 'error_page.c', 'forwarded.c', 'grpc_refusal.c', 'identity.c', 'ids.c',
  'max_forwards.c', 'refuse.c', 'reply.c', 'request.c', 'rewrite_location.c')
