io_sources += files(
  'http_query.c', 'http_grpc.c', 'http_head.c', 'http_long_query.c', 'http_origin.c', 'http_websocket.c',
  'http_server.c', 'http_conn.c', 'http_exchange.c', 'http_respond.c',
  'http_client.c', 'http_call.c',
)
io_deps += dependency('libnghttp2')
