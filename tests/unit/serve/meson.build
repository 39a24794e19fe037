# Unit tests of layer serve; they link serve and below only.

# A gateway on a real node, once per backend; 77 (skipped) where io_uring is forbidden.
exe = executable('test_serve_gateway_node', 'test_gateway_node.c', link_with: node_rigs, dependencies: [serve_dep, cmocka_dep],
  include_directories: [test_lib_inc, node_test_inc])
foreach backend : node_backends
  test('serve_gateway_node_' + backend, exe, env: ['FLOTILLA_TEST_LOOP=' + backend],
    suite: 'unit', protocol: 'exitcode', timeout: 120)
endforeach

# The ZooKeeper door, with a node in memory.
test('serve_zookeeper', executable('test_serve_zookeeper', 'test_zookeeper.c', '../../lib/mem_node.c',
  '../../lib/no_discovery.c',
  dependencies: [serve_dep, cmocka_dep], include_directories: test_lib_inc), suite: 'unit', protocol: 'exitcode', timeout: 60)

# Those with real nodes run once per backend; 77 (skipped) where io_uring is forbidden.
web_tests = {'consul': ['doors.c'], 'consul_snapshot': ['doors.c'], 'api': ['doors.c'],
  'consul_rows': ['doors.c'],
  'web_ops': ['../../lib/no_discovery.c']}
web_tests += {'consul_locks': ['doors.c']}
foreach t, sources : web_tests
  exe = executable('test_serve_' + t, ['test_' + t + '.c'] + sources, dependencies: [serve_dep, cmocka_dep],
    include_directories: test_lib_inc)
  foreach backend : node_backends
    test('serve_' + t + '_' + backend, exe, env: ['FLOTILLA_TEST_LOOP=' + backend],
      suite: 'unit', protocol: 'exitcode', timeout: 180)
  endforeach
endforeach
foreach t : ['web', 'eureka_view', 'js_batch']
  test('serve_' + t, executable('test_serve_' + t, 'test_' + t + '.c', dependencies: [serve_dep, cmocka_dep],
    include_directories: test_lib_inc), suite: 'unit', protocol: 'exitcode', timeout: 60)
endforeach
