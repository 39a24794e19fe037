# The programs of `make bench`. They are built with everything, so that they keep compiling.
executable('http1_parse', 'http1_parse.c', dependencies: [proto_dep])
executable('loop_echo', 'loop_echo.c', dependencies: [io_dep])
executable('lanes', 'lanes.c', dependencies: [node_dep])
executable('store_put', 'store_put.c', 'measure.c', dependencies: [io_dep])
executable('stream_apply', 'stream_apply.c', 'measure.c', dependencies: [io_dep])
executable('tree_apply', 'tree_apply.c', 'measure.c', dependencies: [io_dep])
executable('traffic_match', 'traffic_match.c', '../tests/lib/traffic_text.c', dependencies: [io_dep],
  include_directories: include_directories('../tests/lib'))
executable('wal_append', 'wal_append.c', dependencies: [io_dep])
executable('check_floor', 'check_floor.c')
executable('upstream', 'upstream.c')
executable('fleet_service', 'fleet_service.c')
executable('stack_service', 'stack_service.c')
executable('relay', 'relay.c', dependencies: [io_dep])
executable('gateway_standalone', 'gateway_standalone.c', '../tests/lib/traffic_text.c', dependencies: [proxy_dep],
  include_directories: include_directories('../tests/lib'))
# The load generator speaks etcd's protocol when nghttp2 is there (tools/bootstrap --bench).
nghttp2_dep = dependency('libnghttp2', required: false)
executable('load', 'load.c', 'load_http.c', 'load_zookeeper.c', nghttp2_dep.found() ? 'load_etcd.c' : 'load_no_etcd.c',
  dependencies: [io_dep, nghttp2_dep])
if nghttp2_dep.found()
  executable('jwt_load', 'jwt_load.c', dependencies: [nghttp2_dep, dependency('openssl')])
endif
executable('queue_load', 'queue_load.c', 'measure.c', dependencies: [proto_dep])
executable('logs_load', 'logs_load.c', 'logs_lines.c', dependencies: [io_dep])
executable('search_load', 'search_load.c', 'logs_lines.c', dependencies: [io_dep])
executable('part_seal', 'part_seal.c', 'logs_lines.c', 'measure.c', dependencies: [io_dep])
executable('dns_load', 'dns_load.c', dependencies: [io_dep])
ldns_dep = dependency('ldns', required: false, include_type: 'system')
if ldns_dep.found()
  executable('dns_codec', 'dns_codec.c', dependencies: [proto_dep, ldns_dep])
endif
executable('sync_probe', 'sync_probe.c')
executable('paced_load', 'paced_load.c', 'measure.c', dependencies: [base_dep])
executable('responder', 'responder.c')
executable('watchers', 'watchers.c')
raft_dep = dependency('raft', required: false)
uv_dep = dependency('libuv', required: false)
if raft_dep.found() and uv_dep.found()
  executable('libraft_put', 'libraft_put.c', dependencies: [base_dep, raft_dep, uv_dep])
endif
# On ZooKeeper's C client without threads. Its own headers would push out those of the tests' client, which are the same.
zookeeper_st = ['-l:libzookeeper_st.so.2']
if cc.has_header('zookeeper/zookeeper.h', args: uncached) and cc.links(empty_program, args: [zookeeper_st, uncached])
  executable('zookeeper_load', 'zookeeper_load.c', dependencies: [base_dep], link_args: zookeeper_st,
    include_directories: include_directories('/usr/include/zookeeper', is_system: true))
endif
