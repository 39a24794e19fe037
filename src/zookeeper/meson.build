# The modules of zookeeper: ZooKeeper's protocol.
modules = [
  'proto/jute',
  'core/watch',
  'control/missed_lookups',
  'serve/zookeeper',
  'cli/zookeeper_client',
  'cli/zookeeper_cli',
  'server/zookeeper_server',
  'drop_in/zoo_cfg',
]
