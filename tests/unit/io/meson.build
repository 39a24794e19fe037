# Unit tests of layer io; they link io and below only.
traffic_text_dep = declare_dependency(sources: files('../../lib/traffic_text.c'))
io_tests = {
  'store': [threads_dep],
  'store_full': [],
  'http_query': [],
  'net': [],
  'proxy': [],
  'snapshot': [],
  'snapshot_changes': [],
  'secret': [],
  'tls': [],
  'tls_tickets': [declare_dependency(link_args: '-Wl,--wrap=loop_clock')],
  'doc': [traffic_text_dep],
  'json_in': [],
  'unpack': [],
  'artifact': [],
  'filter': [],
  'evaluate': [logql_rig_dep],
  'pipeline': [],
  'traffic_match': [traffic_text_dep],
}
foreach t, deps : io_tests
  test('io_' + t, executable('test_io_' + t, 'test_' + t + '.c',
    dependencies: [io_dep, cmocka_dep] + deps, include_directories: test_lib_inc),
    suite: 'unit', protocol: 'exitcode', timeout: 180)
endforeach

# Those on a loop run once per backend; 77 (skipped) where io_uring is forbidden. Name: further link arguments.
io_loop_tests = {
  'loop': [],
  'http_server': [],
  'http_pipeline': [],
  'http_pieces': [],
  'http_client': [],
  'http_life': ['-Wl,--wrap=mem_alloc,--wrap=mem_resize'],
  'http_call': [],
  'names': [],
  'tcp': [],
  'conn': [],
  'tcp_slow': [],
  'listen': ['-Wl,--wrap=mem_alloc,--wrap=mem_resize'],
  'file': [],
  'process': [],
  'shim': [],
  'disk_loop': [],
}
foreach t, link : io_loop_tests
  exe = executable('test_io_' + t, 'test_' + t + '.c', dependencies: [io_dep, cmocka_dep],
    include_directories: test_lib_inc, link_args: link)
  foreach backend : ['uring', 'epoll']
    test('io_' + t + '_' + backend, exe, env: ['FLOTILLA_TEST_LOOP=' + backend],
      suite: 'unit', protocol: 'exitcode', timeout: 120)
  endforeach
endforeach

# Those of the log and the blocks run on a disk in memory (tests/lib/mem_disk.h); fast: what ./test always runs.
wal_test_lib = static_library('wal_test', '../../lib/wal_rig.c',
  dependencies: [io_dep, cmocka_dep], include_directories: test_lib_inc)
foreach t : ['wal', 'wal_crash', 'wal_groups', 'wal_inspect', 'wal_scrub', 'identity', 'blocks', 'part']
  test('io_' + t, executable('test_io_' + t, 'test_' + t + '.c', link_with: wal_test_lib,
    dependencies: [mem_disk_dep, io_dep, cmocka_dep], include_directories: test_lib_inc),
    suite: 'unit', protocol: 'exitcode', timeout: 120)
endforeach
