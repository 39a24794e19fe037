# Real processes, killed under load. Times are judged in release builds only: sanitizers are slow.
test('failover', python, suite: 'chaos', is_parallel: false, priority: 2, timeout: 240,
  env: {'PYTHONDONTWRITEBYTECODE': '1'}, args: [files('failover.py'), flotilla_exe] + (profile == 'release' ? [] : ['--no-timing']))
# Gateways under load while instances flap, nodes die and routes change.
test('chaos_gateway', python, suite: 'chaos', timeout: 240,
  env: {'PYTHONDONTWRITEBYTECODE': '1'}, args: [files('gateway.py'), flotilla_exe, '--minutes', '0.3'])
# What judges the histories, and shows first that it finds doctored ones.
judge_exe = executable('judge', 'judge.c', '../lib/linear.c', dependencies: base_dep,
  include_directories: test_lib_inc, implicit_include_directories: false)
test('judge', python, suite: 'chaos', protocol: 'tap', timeout: 120,
  env: {'PYTHONDONTWRITEBYTECODE': '1'}, args: [files('judge_test.py'), judge_exe])
# The network of namespaces.
fabric_exe = executable('fabric', 'fabric.c', dependencies: base_dep, implicit_include_directories: false)
# The bad disk (tests/lib/faultfs.c) must do what is asked of it.
test('faultfs', python, suite: 'chaos', protocol: 'tap', timeout: 60,
  env: {'PYTHONDONTWRITEBYTECODE': '1'}, args: [files('faultfs_test.py'), faultfs_lib])

# A minute each, side by side: they wait more than they compute. FLOTILLA_TEST_SEED chooses what happens. Release builds
# only: sanitizers are slow, and take memory of their own.
if profile == 'release'
  # Big bodies between slow ends, on both loops: how much memory the gateway takes.
  test('chaos_slow', python, suite: 'chaos', protocol: 'tap', timeout: 300,
    env: {'PYTHONDONTWRITEBYTECODE': '1'}, args: [files('slow.py'), flotilla_exe])
  # Clients of NATS publish and consume while nodes are killed and cut off.
  queue_client_dep = dependency('libnats', required: false, include_type: 'system')
  if queue_client_dep.found()
    queue_c = executable('queue_c', 'clients/queue_c.c', dependencies: [queue_client_dep, dependency('threads')])
    test('chaos_queue', python, suite: 'chaos', timeout: 300,
      env: {'PYTHONDONTWRITEBYTECODE': '1'}, args: [files('queue_chaos.py'), flotilla_exe, queue_c, '--minutes', '0.15'])
  endif
  # Senders push log lines, and repeat them at other nodes.
  test('chaos_logs', python, suite: 'chaos', timeout: 300,
    env: {'PYTHONDONTWRITEBYTECODE': '1'}, args: [files('logs_chaos.py'), flotilla_exe, '--minutes', '0.08'])
  # Each order and each fault of the fleet once.
  test('chaos_fleet', python, suite: 'chaos', timeout: 300, env: {'PYTHONDONTWRITEBYTECODE': '1'},
    args: [files('fleet_chaos.py'), flotilla_exe, '--minutes', '0', '--rate', '150'])
  # Databases and their clients in containers, while servers, shims, runc and machines are killed.
  test('chaos_containers', python, suite: 'chaos', protocol: 'tap', timeout: 600,
    env: {'PYTHONDONTWRITEBYTECODE': '1'}, args: [files('container_chaos.py'), flotilla_exe])
  # 2,000 instances of Eureka beat while nodes are parted and killed.
  test('chaos_registry', python, suite: 'chaos', timeout: 300, depends: [judge_exe, fabric_exe],
    env: {'PYTHONDONTWRITEBYTECODE': '1'},
    args: [files('registry.py'), flotilla_exe, meson.current_build_dir() / '..', '--minutes', '0.4'])
  foreach name, nodes : {'chaos_three': '3', 'chaos_five': '5'}
    test(name, python, suite: 'chaos', timeout: 300,
      depends: [judge_exe, fabric_exe, faultfs_lib, wall_clock_lib], env: {'PYTHONDONTWRITEBYTECODE': '1'},
      args: [files('chaos.py'), flotilla_exe, meson.current_build_dir() / '..', '--minutes', '1', '--nodes', nodes])
  endforeach
  # The long checks that the seed chooses. They mostly wait, and start last: on two cores, only the soak test runs beside them.
  test('long_checks', python, suite: 'chaos', timeout: 1200, priority: -1, env: {'PYTHONDONTWRITEBYTECODE': '1', 'MALLOC_PERTURB_': '0'},
    args: [files('../../tools/run_tiers.py'), 'rotation'], depends: flotilla_exe)
endif
