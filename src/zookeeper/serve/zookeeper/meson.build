serve_sources += files(
  'zookeeper.c', 'zk_edge.c',
  'zk_conn.c', 'zk_hello.c', 'zk_limit.c', 'zk_session.c', 'zk_config_release.c', 'zk_request.c',
  'zk_read.c', 'zk_write.c', 'zk_multi.c', 'zk_auth.c', 'zk_access.c', 'zk_watch.c', 'zk_rewatch.c',
  'zk_sasl.c', 'zk_words.c', 'zk_commands.c', 'zk_facts.c', 'zk_tour.c', 'zk_metrics.c', 'zk_web.c',
  'zk_discovery.c',
)
