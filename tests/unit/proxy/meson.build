# Unit tests of layer proxy; they link proxy and below only.

# On a loop, once per backend; 77 (skipped) where io_uring is forbidden.
gateway_rig = static_library('gateway_rig', 'gateway_rig.c', '../../lib/traffic_text.c', dependencies: [proxy_dep, cmocka_dep],
  include_directories: test_lib_inc)
foreach t : ['proxy', 'refuse', 'pool', 'body', 'http2', 'policy', 'tunnel', 'series', 'trace', 'change', 'from', 'deployed', 'limits']
  exe = executable('test_proxy_' + t, 'test_' + t + '.c', link_with: gateway_rig, dependencies: [proxy_dep, cmocka_dep],
    include_directories: test_lib_inc)
  foreach backend : node_backends
    test('proxy_' + t + '_' + backend, exe, env: ['FLOTILLA_TEST_LOOP=' + backend],
      suite: 'unit', protocol: 'exitcode', timeout: 120)
  endforeach
endforeach
