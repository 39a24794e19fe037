io_sources += files('prober.c', 'prober_exchange.c', 'prober_h2.c', 'prober_http.c', 'prober_response.c',
  'prober_script.c', 'prober_socket.c')
io_deps += dependency('libnghttp2')
