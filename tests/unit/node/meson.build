# Unit tests of layer node; they link node and below only.

# ThreadSanitizer does not see io_uring open and close descriptors and calls their reuse by another thread a race: whole
# nodes run on epoll there.
node_backends = profile == 'tsan' ? ['epoll'] : ['uring', 'epoll']
# Those on a loop run once per backend; 77 (skipped) where io_uring is forbidden. Name: [further sources, link arguments].
node_loop_tests = {
  'peers': [['peers_net.c'], []],
  'peers_join': [['peers_net.c'], []],
  'lanes': [[], []],
  'lanes_far': [['peers_net.c'], []],
  'jobs': [[], []],
  'transfer': [[], ['-Wl,--wrap=snapshot_sink_write']],
  'node': [['node_test.c'], []],
  'lagging': [['node_test.c'], []],
  'start': [['node_test.c'], []],
  'feed': [['node_test.c'], []],
  'catalog': [['node_test.c'], []],
  'look': [['node_test.c'], []],
}
foreach t, more : node_loop_tests
  exe = executable('test_node_' + t, ['test_' + t + '.c'] + more[0], dependencies: [node_dep, cmocka_dep],
    include_directories: test_lib_inc, link_args: more[1])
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

# Engines without a node around them, on disks in memory.
node_engine_tests = {'engine_boot': [], 'engine_groups': ['engine_rig.c'], 'engine_idle': ['engine_rig.c'],
  'engine_level': ['engine_rig.c']}
foreach t, more : node_engine_tests
  exe = executable('test_node_' + t, ['test_' + t + '.c', '../../lib/mem_disk.c'] + more, dependencies: [node_dep, cmocka_dep],
    include_directories: test_lib_inc)
  test('node_' + t, exe, suite: 'unit', protocol: 'exitcode', timeout: 30)
endforeach

# The catalog on tables in memory.
test('node_catalog_maker', executable('test_node_catalog_maker', 'test_catalog_maker.c', '../core/world.c',
  dependencies: [node_dep, cmocka_dep], include_directories: [test_lib_inc, include_directories('../core')]),
  suite: 'unit', protocol: 'exitcode', timeout: 120)
