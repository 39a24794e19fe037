# Unit tests of layer node; they link node and below only.

# ThreadSanitizer does not see io_uring open and close descriptors and calls their reuse by another thread a race: whole
# nodes run on epoll there.
node_backends = profile == 'tsan' ? ['epoll'] : ['uring', 'epoll']
node_rigs = static_library('node_rigs', 'engine_rig.c', 'node_test.c', 'peers_net.c', dependencies: [node_dep, cmocka_dep],
  include_directories: test_lib_inc)
# Those on a loop run once per backend; 77 (skipped) where io_uring is forbidden. Name: further link arguments.
node_loop_tests = {
  'peers': [],
  'peers_join': [],
  'lanes': [],
  'lanes_far': [],
  'jobs': [],
  'transfer': ['-Wl,--wrap=snapshot_sink_write'],
  'node': [],
  'lagging': [],
  'start': [],
  'feed': [],
  'catalog': [],
  'look': [],
}
foreach t, link : node_loop_tests
  exe = executable('test_node_' + t, 'test_' + t + '.c', link_with: node_rigs, dependencies: [node_dep, cmocka_dep],
    include_directories: test_lib_inc, link_args: link)
  foreach backend : node_backends
    test('node_' + t + '_' + backend, exe, env: ['FLOTILLA_TEST_LOOP=' + backend],
      suite: 'unit', protocol: 'exitcode', timeout: 600)
  endforeach
endforeach

foreach t : ['engine_cache', 'instance']
  exe = executable('test_node_' + t, 'test_' + t + '.c', dependencies: [node_dep, cmocka_dep],
    include_directories: test_lib_inc)
  test('node_' + t, exe, suite: 'unit', protocol: 'exitcode', timeout: 30)
endforeach

# Engines and log stores without a node around them, on disks in memory.
foreach t : ['engine_boot', 'engine_groups', 'engine_idle', 'engine_level', 'engine_trust', 'logstore']
  exe = executable('test_node_' + t, 'test_' + t + '.c', link_with: node_rigs, dependencies: [mem_disk_dep, node_dep, cmocka_dep],
    include_directories: test_lib_inc)
  test('node_' + t, exe, suite: 'unit', protocol: 'exitcode', timeout: 30)
endforeach

# The catalog on tables in memory.
test('node_catalog_maker', executable('test_node_catalog_maker', 'test_catalog_maker.c', link_with: core_rigs,
  dependencies: [node_dep, cmocka_dep], include_directories: [test_lib_inc, include_directories('../core')]),
  suite: 'unit', protocol: 'exitcode', timeout: 120)
