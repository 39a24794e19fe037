io_sources += files(
  'loop.c', 'loop_delay.c', 'loop_progress.c',
  'inbox.c', 'inflow.c', 'chunk.c', 'tcp.c', 'tcp_listen.c', 'udp.c', 'file.c',
  'loop_uring.c', 'loop_uring_tcp.c',
  'loop_epoll.c', 'loop_epoll_tcp.c', 'loop_epoll_file.c',
)
