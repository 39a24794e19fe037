# The real program as processes, asked by real clients. Standard library of Python only, unless a test says otherwise.
# The long ones have a priority: they begin first, so that none is left to run alone at the end.
python = find_program('python3')
wire_env = {'FLOTILLA': flotilla_exe.full_path(), 'PYTHONDONTWRITEBYTECODE': '1'}
# Threads of the whole program. ThreadSanitizer does not see what io_uring closes, and takes the next descriptor of that
# number for the same one; hence epoll.
if profile == 'tsan'
  test('wire_threads', python, args: [files('members_test.py'), flotilla_exe, 'a_worker_serves_and_never_votes'],
    env: wire_env + {'FLOTILLA_TEST_LOOP': 'epoll'}, suite: 'wire', protocol: 'tap', is_parallel: false, timeout: 200)
  subdir_done()
endif
test('wire_consul', python, args: [files('consul_test.py')], env: wire_env, depends: flotilla_exe,
  suite: 'wire', protocol: 'exitcode', timeout: 300)
test('wire_checks', python, args: [files('checks_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_login', python, args: [files('login_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_operator', python, args: [files('operator_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_consul_index', python, args: [files('consul_index_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_consul_waits', python, args: [files('consul_waits_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_kv', python, args: [files('kv_test.py')], env: wire_env, depends: flotilla_exe,
  suite: 'wire', protocol: 'tap', timeout: 300)
test('wire_consul_npm', python, args: [files('npm_test.py'), meson.current_build_dir() / 'clients'], env: wire_env,
  depends: flotilla_exe, suite: 'wire', protocol: 'exitcode', timeout: 300)
# Bad input and faults.
test('wire_clocks', python, args: [files('clocks_test.py'), flotilla_exe, wall_clock_lib], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 900, priority: 1)
test('wire_server', python, args: [files('server_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 400, priority: 1)
test('wire_zookeeper_door', python, args: [files('zookeeper_door_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300, priority: 1)
# Clients that speak TLS, on every door.
test('wire_tls', python, args: [files('tls_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# The gateway between real clients and instances.
test('wire_gateway', python, args: [files('gateway_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_gateway_npm', python, args: [files('gateway_test.py'), flotilla_exe, 'npm', meson.current_build_dir() / 'gateway_npm'],
  env: wire_env, suite: 'wire', protocol: 'tap', timeout: 300)
# HTTP/2 between clients and the gateway.
test('wire_http2', python, args: [files('http2_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Many uploads and many long-lived responses through the gateway.
test('wire_gateway_load', python, args: [files('gateway_load_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Instances that are known by host names.
test('wire_names', python, args: [files('names_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Members whose addresses change; names with several addresses.
test('wire_addresses', python, args: [files('addresses_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 1500, priority: 1)
# A running node is replaced by another process.
test('wire_isolation', python, args: [files('isolation_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 600)
test('wire_access_instances', python, args: [files('access_instances_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 600)
test('wire_tokens_commands', python, args: [files('tokens_commands_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 600)
test('wire_spawner', python, args: [files('spawner_test.py'), flotilla_exe], env: wire_env, suite: 'wire', protocol: 'tap', timeout: 300)
test('wire_upgrade', python, args: [files('upgrade_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Data and nodes of the released versions. The first run builds their programs.
foreach name : ['released', 'released_records']
  test('wire_' + name, python, args: [files(name + '_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
    protocol: 'tap', timeout: 1800, priority: 2)
endforeach
# The gateway between hostile clients and hostile instances.
test('wire_hostile', python, args: [files('hostile_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Services that fail, hang and come back.
test('wire_breaker', python, args: [files('breaker_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Deployed services: requests that wait for them, shares of releases.
test('wire_fleet_gateway', python, args: [files('fleet_gateway_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# The gateway's file: applied, explained, taken back.
test('wire_gateway_file', python, args: [files('gateway_file_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# What an operator sees of the gateway.
test('wire_observe', python, args: [files('observe_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Consul's sessions and outside nodes.
test('wire_locks', python, args: [files('locks_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Tokens and policies.
test('wire_access', python, args: [files('access_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# What has changed lately.
test('wire_changes', python, args: [files('changes_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# That something has changed, and how services stand: for consoles.
test('wire_feed', python, args: [files('feed_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# One service as people see it.
test('wire_service', python, args: [files('service_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# The command line.
test('wire_cli', python, args: [files('cli_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_help', python, args: [files('help_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_dev', python, args: [files('dev_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_shop', python, args: [files('shop_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 600)
# Looking into a node's files.
test('wire_files', python, args: [files('files_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# What goes at once, and is deleted bit by bit.
test('wire_tidy', python, args: [files('tidy_test.py'), flotilla_exe], env: wire_env, suite: 'wire', protocol: 'tap',
  timeout: 300)
# Disks that stall, fail or are full.
test('wire_disk', python, args: [files('disk_test.py'), flotilla_exe, faultfs_lib], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300, priority: 1)
# The streams' messages on such disks, and in backups.
test('wire_blocks', python, args: [files('blocks_test.py'), flotilla_exe, faultfs_lib], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Members that come and go.
test('wire_members', python, args: [files('members_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 400, priority: 2)
# One registry for three protocols; modes; cuts.
test('wire_registry', python, args: [files('registry_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 400)
# Nodes, and services, on machines of their own.
test('wire_services', python, args: [files('services_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_machines', python, args: [files('machines_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 400)
test('wire_join', python, args: [files('join_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 400)
# Data groups.
test('wire_groups', python, args: [files('groups_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 500, priority: 2)
# Disks that lose bytes while they are used.
test('wire_scrub', python, args: [files('scrub_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Snapshot files of what changed.
test('wire_snapshots', python, args: [files('snapshots_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Nodes with a cluster secret.
test('wire_secure', python, args: [files('secure_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# The files and secrets of deployed services.
test('wire_shipping', python, args: [files('shipping_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 400)
# Backup, restore, recovery.
test('wire_backup', python, args: [files('backup_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300, priority: 2)
# What is installed, and dated backups.
test('wire_install', python, args: [files('install_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  depends: manuals, protocol: 'tap', timeout: 300)
# A restore into a running cluster.
test('wire_restore', python, args: [files('restore_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 400, priority: 1)
# From ZooKeeper to here and back: zoo.cfg, import, export, and `flotilla zk`.
test('wire_zookeeper_move', python, args: [files('zookeeper_move_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# DNS, prepared queries, coordinates.
foreach name : ['dns', 'dns_far', 'query']
  test('wire_' + name, python, args: [files(name + '_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
    protocol: 'tap', timeout: 300)
endforeach
# Servers and agents by Consul's flags and files.
test('wire_consul_agent', python, args: [files('consul_agent_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_agent', python, args: [files('agent_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_keyring', python, args: [files('keyring_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Consul's archive, its snapshots, and import.
test('wire_consul_move', python, args: [files('consul_move_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# The NATS door.
test('wire_nats_door', python, args: [files('nats_door_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_nats_deliver', python, args: [files('nats_deliver_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_nats_guards', python, args: [files('nats_guards_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_nats_websocket', python, args: [files('nats_websocket_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_nats_server', python, args: [files('nats_server_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_nats_consumers', python, args: [files('nats_consumers_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_nats_streams', python, args: [files('nats_streams_test.py'), flotilla_exe, faultfs_lib], env: wire_env,
  suite: 'wire', protocol: 'tap', timeout: 300)
# flotilla queue, and moving in from nats-server.
test('wire_queue', python, args: [files('queue_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 400)
# Imports detect an incomplete view of their source.
foreach source : ['consul', 'eureka', 'nats', 'zookeeper']
  test('wire_import_' + source, python, args: [files('import_' + source + '_test.py'), flotilla_exe], env: wire_env,
    suite: 'wire', protocol: 'tap', timeout: 400)
endforeach
# Queues, keys and the tree over HTTP.
test('wire_stores', python, args: [files('stores_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
test('wire_queue_recipes', python, args: [files('queue_recipes_test.py'), flotilla_exe, meson.current_build_dir() / 'queue_recipes'],
  env: wire_env, suite: 'wire', protocol: 'tap', timeout: 400)
# Eureka's protocol.
test('wire_eureka', python, args: [files('eureka_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300, priority: 1)
test('wire_eureka_npm', python, args: [files('eureka_test.py'), flotilla_exe, 'npm', meson.current_build_dir() / 'eureka_npm'],
  env: wire_env, suite: 'wire', protocol: 'tap', timeout: 300, priority: 1)
# Loki's API, and flotilla logs.
test('wire_loki', python, args: [files('loki_test.py'), flotilla_exe], env: wire_env, suite: 'wire', protocol: 'tap', timeout: 300)
# Descriptors, memory and threads run short.
test('wire_resources', python, args: [files('resources_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Deployed services are supervised and placed.
test('wire_fleet', python, args: [files('fleet_test.py'), flotilla_exe], env: wire_env, suite: 'wire', protocol: 'tap', timeout: 300)
# They spread over nodes that join.
test('wire_rebalance', python, args: [files('rebalance_test.py'), flotilla_exe], env: wire_env, suite: 'wire', protocol: 'tap', timeout: 300)
# They end with a node that is wiped, restored or removed. The first run may build the released version.
test('wire_orphans', python, args: [files('orphans_test.py'), flotilla_exe], env: wire_env, suite: 'wire', protocol: 'tap', timeout: 1200)
# They run on the oldest supported kernel.
test('wire_old_kernel', python, args: [files('old_kernel_test.py'), flotilla_exe], env: wire_env, suite: 'wire', protocol: 'tap', timeout: 300)
# What nodes keep by themselves: events, requests, metrics; rules.
test('wire_numbers', python, args: [files('numbers_test.py'), flotilla_exe], env: wire_env, suite: 'wire', protocol: 'tap', timeout: 300)
# Load scales deployed services, and judges their canaries.
test('wire_fleet_advice', python, args: [files('fleet_advice_test.py'), flotilla_exe], env: wire_env, suite: 'wire', protocol: 'tap', timeout: 300)
# Services that are registered in ZooKeeper.
test('wire_discovery', python, args: [files('discovery_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Instances of the other protocols as znodes.
test('wire_mirror', python, args: [files('mirror_test.py'), flotilla_exe, meson.current_build_dir() / 'mirror'], env: wire_env,
  suite: 'wire', protocol: 'tap', timeout: 300)
# Configuration that is both keys and znodes.
test('wire_config', python, args: [files('config_test.py'), flotilla_exe, meson.current_build_dir() / 'config'], env: wire_env,
  suite: 'wire', protocol: 'tap', timeout: 400)
# ZooKeeper's protocol: told the same as a real ZooKeeper, and by its real clients.
test('wire_zookeeper_diff', python, args: [files('zookeeper_diff.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
zookeeper_mt_dep = cc.find_library('zookeeper_mt', has_headers: 'zookeeper/zookeeper.h', required: false)
zookeeper_c = []
if zookeeper_mt_dep.found()
  zookeeper_c = executable('zookeeper_c', 'clients/zookeeper_c.c', c_args: '-DTHREADED',
    include_directories: include_directories('/usr/include/zookeeper', is_system: true),
    dependencies: [zookeeper_mt_dep, dependency('threads')])
endif
foreach client : ['kazoo', 'c', 'npm', 'java']
  test('wire_zookeeper_' + client, python, suite: 'wire', protocol: 'tap', timeout: 400, env: wire_env,
    args: [files('zookeeper_test.py'), flotilla_exe, client, meson.current_build_dir()], depends: zookeeper_c)
endforeach
# Syslog, and real senders of lines.
test('wire_senders', python, args: [files('senders_test.py'), flotilla_exe, meson.current_build_dir() / 'senders'], env: wire_env,
  suite: 'wire', protocol: 'tap', timeout: 300)
# NATS's protocol: told the same as nats-server, and by its real clients.
test('wire_nats_diff', python, args: [files('nats_diff.py'), flotilla_exe], env: wire_env, suite: 'wire', protocol: 'tap', timeout: 300)
libnats_dep = dependency('libnats', required: false, include_type: 'system')
nats_c = libnats_dep.found() ? executable('nats_c', 'clients/nats_c.c', dependencies: libnats_dep) : []
foreach client : ['npm', 'c']
  test('wire_nats_' + client, python, suite: 'wire', protocol: 'tap', timeout: 400, env: wire_env,
    args: [files('nats_clients_test.py'), flotilla_exe, client, meson.current_build_dir()], depends: nats_c)
endforeach

# The commands of the fleet, and who may use them.
test('wire_deploy', python, args: [files('deploy_test.py'), flotilla_exe], env: wire_env, suite: 'wire', protocol: 'tap', timeout: 300)
# The console, in a real browser.
test('wire_console', python, args: [files('console_test.py'), flotilla_exe], env: wire_env, depends: wall_clock_lib,
  suite: 'wire', protocol: 'tap', timeout: 900,
  priority: 2)
# Consul API calls that name an ID which another host has too.
test('wire_same_id', python, args: [files('same_id_test.py'), flotilla_exe], env: wire_env, suite: 'wire',
  protocol: 'tap', timeout: 300)
# Recovery from a queue that has filled the disk.
test('wire_full_queue', python, args: [files('full_queue_test.py'), flotilla_exe, faultfs_lib], env: wire_env,
  suite: 'wire', protocol: 'tap', timeout: 300)
