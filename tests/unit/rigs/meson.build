# Rigs: the code that unit tests share. A row names the rigs that it needs under `with`.
unit_inc = [test_lib_inc, include_directories('.')]

# Name: the layer that the rig is compiled against, and its sources.
foreach name, rig : {
  'http1_feed_rig': [proto_dep, 'http1_feed.c'],
  'core_rigs': [core_dep, ['consumer_rig.c', 'raft_cluster.c', 'raft_lone.c', 'stream_test.c', 'traffic_rows.c',
    'tree_test.c', 'world.c', '../../lib/manifest_text.c']],
  'traffic_text_rig': [lib_dep, ['../../lib/guard_rig.c', '../../lib/traffic_text.c']],
  'wal_rig': [io_dep, '../../lib/wal_rig.c'],
  'gateway_rig': [proxy_dep, ['gateway_rig.c', '../../lib/traffic_text.c']],
  'node_rigs': [node_dep, ['engine_rig.c', 'node_test.c', 'peers_net.c']],
  'logs_node_rig': [control_dep, 'logs_node.c'],
  'doors_rig': [serve_dep, 'doors.c'],
}
  library = static_library(name, rig[1], dependencies: [rig[0], cmocka_dep], include_directories: unit_inc)
  set_variable(name, declare_dependency(link_with: library))
endforeach
wal_rig = [wal_rig, mem_disk_dep]
logs_node_rig = [logs_node_rig, node_rigs]

# Stubs replace functions of the program, so they are compiled into each test that uses them.
mem_node_stub = declare_dependency(sources: files('../../lib/mem_node.c'))
no_discovery_stub = declare_dependency(sources: files('../../lib/no_discovery.c'))
