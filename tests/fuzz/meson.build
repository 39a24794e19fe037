# One fuzz target per codec: fuzz_NAME.c here, seeds in corpus/SEEDS/, words in SEEDS.dict or WORDS.dict. A new one is one line:
# its name, its subsystem, what it links, its SEEDS, and WORDS if they are another's.
fuzz_targets = [
  ['http1', 'platform', [proto_dep], 'http1'],
  ['dnsmsg', 'platform', [proto_dep], 'dnsmsg'],
  ['grpc', 'platform', [proto_dep], 'grpc'],
  ['jute', 'zookeeper', [proto_dep], 'jute'],
  ['nats_archive', 'queue', [proto_dep], 'nats_archive'],
  ['natsmsg', 'queue', [proto_dep], 'natsmsg'],
  ['smtp', 'platform', [proto_dep], 'smtp'],
  ['websocket', 'platform', [proto_dep], 'websocket'],
  ['senders', 'logs', [io_dep], 'senders'],
  ['metrics', 'metrics', [io_dep], 'metrics'],
  ['spans', 'traces', [io_dep], 'spans'],
  ['alert_journal', 'alerts', [serve_dep], 'alert_journal'],
  ['rule_file', 'alerts', [io_dep], 'rule_file'],
  ['scrape_config', 'metrics', [io_dep], 'scrape_config'],
  ['grpc_server', 'platform', [io_dep], 'grpc_server'],
  ['proxy', 'platform', [io_dep], 'proxy'],
  ['command', 'raft', [core_dep], 'command'],
  ['ap_store', 'cluster', [core_dep], 'ap_store'],
  ['access', 'cluster', [core_dep], 'access'],
  ['filter', 'consul', [io_dep], 'filter'],
  ['pipeline', 'telemetry', [io_dep], 'pipeline'],
  ['logql', 'telemetry', [io_dep], 'logql'],
  ['partial_result', 'telemetry', [io_dep], 'partial_result'],
  ['native_histogram', 'telemetry', [io_dep], 'native_histogram'],
  ['trace', 'traces', [io_dep], 'trace'],
  ['acme', 'gateway', [io_dep], 'acme'],
  ['auth', 'gateway', [core_dep], 'auth'],
  ['request_pack', 'format', [proto_dep], 'request_pack'],
  ['jwt', 'format', [io_dep], 'jwt'],
  ['restore', 'cluster', [core_dep], 'restore'],
  ['wal', 'raft', [io_dep, mem_disk_dep], 'wal'],
  ['blocks', 'queue', [io_dep, mem_disk_dep], 'blocks'],
  ['part', 'telemetry', [io_dep, mem_disk_dep], 'part'],
  ['series_block', 'telemetry', [io_dep, mem_disk_dep, declare_dependency(link_args: '-Wl,--wrap=crc32c,--wrap=ZSTD_compressCCtx')],
    'series_block'],
  ['snapshot', 'raft', [io_dep], 'snapshot'],
  ['traffic', 'gateway', [io_dep, declare_dependency(sources: files('../lib/traffic_text.c'))], 'traffic'],
  ['addr_template', 'consul', [io_dep], 'addr_template'],
  ['agent_conf', 'consul', [app_dep], 'agent_conf'],
  ['agent_store', 'consul', [app_dep], 'agent_store'],
  ['nats_conf', 'queue', [app_dep], 'nats_conf'],
  ['instance', 'discovery', [node_dep], 'instance'],
  ['dns_override', 'discovery', [serve_dep], 'dns_override', 'dnsmsg'],
  ['eureka', 'discovery', [serve_dep], 'eureka'],
  ['nacos', 'nacos', [serve_dep], 'nacos'],
  ['jetstream', 'queue', [serve_dep, declare_dependency(link_args: '-Wl,--wrap=node_level,--wrap=node_config')], 'jetstream'],
  ['nats', 'queue', [serve_dep, declare_dependency(sources: files('../lib/mem_node.c'))], 'nats', 'natsmsg'],
  ['archive', 'format', [io_dep], 'archive'],
  ['nacos_export', 'nacos', [io_dep], 'nacos_export'],
  ['static_site', 'fleet', [io_dep], 'static_site'],
  ['context', 'cluster', [app_dep], 'context'],
  ['ssh_session', 'app', [app_dep], 'ssh_session'],
  ['gitignore', 'fleet', [app_dep], 'gitignore'],
  ['git_protocol', 'project', [io_dep], 'git_protocol'],
  ['build_relay', 'project', [app_dep, declare_dependency(link_args: '-Wl,--wrap=socket,--wrap=connect')], 'build_relay'],
  ['push_settings', 'project', [io_dep], 'push_settings'],
  ['dockerfile', 'fleet', [app_dep], 'dockerfile'],
  ['init_readers', 'importer', [app_dep], 'init_readers'],
  ['netplan', 'network', [io_dep], 'netplan'],
  ['sftp', 'backup', [app_dep], 'sftp'],
  ['backup_script', 'backup', [core_dep], 'backup_script'],
  ['wal_time', 'backup', [core_dep], 'wal_time'],
  ['no_proxy', 'platform', [io_dep], 'no_proxy'],
  ['gateway_report', 'gateway', [io_dep], 'gateway_report'],
  ['artifact', 'fleet', [io_dep], 'artifact'],
  ['volume_unpack', 'fleet', [io_dep], 'tar'],
  ['layers_filter', 'fleet', [io_dep], 'tar'],
  ['consul_state', 'consul', [serve_dep], 'consul_state'],
  ['series_query', 'telemetry', [control_dep], 'series_query'],
  ['news', 'cluster', [control_dep], 'news'],
  ['peer', 'raft', [node_dep, mem_disk_dep], 'peer'],
  ['gateway', 'gateway', [proxy_dep, declare_dependency(sources: files('../lib/traffic_text.c'))], 'gateway', 'http1'],
  ['zookeeper', 'zookeeper', [serve_dep, declare_dependency(sources: files('../lib/mem_node.c', '../lib/no_discovery.c'))],
    'zookeeper', 'jute'],
]

# The parser of Node.js as an oracle, where Debian's package node-llhttp is installed. Not ours: not checked.
llhttp_sources = '/usr/share/llhttp'
if import('fs').is_file(llhttp_sources / 'llhttp.c')
  llhttp_inc = include_directories('/usr/share/include/llhttp', is_system: true)
  llhttp_lib = static_library('llhttp', llhttp_sources / 'api.c', llhttp_sources / 'http.c',
    llhttp_sources / 'llhttp.c', include_directories: llhttp_inc,
    c_args: ['-w', '-fno-sanitize=undefined', '-DLLHTTP_STRICT_MODE=1'])
  llhttp_dep = declare_dependency(link_with: llhttp_lib, include_directories: llhttp_inc)
  fuzz_targets += [['http1_oracle', 'platform', [proto_dep, llhttp_dep], 'http1']]
endif

# How long new inputs are tried, where that is not 3 s.
fuzz_seconds = {'native_histogram': 1, 'request_pack': 1, 'dns_override': 1, 'addr_template': 1, 'agent_store': 1, 'rule_file': 1, 'scrape_config': 1, 'trace': 1, 'spans': 2, 'grpc_server': 2, 'pipeline': 2, 'archive': 2, 'artifact': 1, 'blocks': 2, 'part': 2, 'series_block': 1, 'jetstream': 2, 'nats_archive': 1, 'natsmsg': 2, 'websocket': 1, 'static_site': 1, 'nats_conf': 2, 'logql': 1}
fuzz_seconds += {'partial_result': 1, 'series_query': 1}
fuzz_seconds += {'smtp': 1, 'git_protocol': 1, 'gitignore': 1, 'context': 1, 'ssh_session': 1}
fuzz_seconds += {'push_settings': 1, 'dockerfile': 1, 'netplan': 1, 'sftp': 1, 'backup_script': 1, 'wal_time': 1}
fuzz_seconds += {'no_proxy': 1, 'gateway_report': 1, 'build_relay': 1, 'init_readers': 1}
fuzz_seconds += {'nacos': 1, 'nacos_export': 1, 'alert_journal': 1, 'volume_unpack': 2, 'layers_filter': 2}

fuzz_runner = find_program('run')
replay_lib = static_library('replay', 'replay.c', dependencies: base_dep, include_directories: test_lib_inc)
foreach target : fuzz_targets
  name = target[0]
  seeds = meson.current_source_dir() / 'corpus' / target[3]
  if profile == 'fuzz'
    # libFuzzer (clang). The smoke test runs the seeds and some seconds of new inputs; `make check NAME=fuzz` runs for longer.
    fuzz_exe = executable('fuzz_' + name, 'fuzz_' + name + '.c', dependencies: target[2],
      include_directories: test_lib_inc, link_args: ['-fsanitize=fuzzer'])
    test('fuzz_' + name, fuzz_runner, suite: ['fuzz-smoke', target[1]], timeout: 120,
      args: [fuzz_exe, seeds, meson.current_source_dir() / target.get(4, target[3]) + '.dict',
        fuzz_seconds.get(name, 3).to_string()], depends: fuzz_exe)
  else
    # In the other profiles the seeds and some changes of each are replayed, so that they stay true with every compiler.
    replay_exe = executable('replay_' + name, 'fuzz_' + name + '.c', link_with: replay_lib, dependencies: target[2],
      include_directories: test_lib_inc, link_args: test_link_args)
    test('replay_' + name, replay_exe, args: [seeds], suite: ['unit', target[1]], protocol: 'exitcode', timeout: 60)
  endif
endforeach
