# Suites: unit, gate, sim, wire, explore, instructions, chaos, fuzz-smoke (docs/internals/testing.md). A test that cannot run here exits
# with 77, or says so in TAP, and is named, with its reason, in tests/skipped.txt.
# Unit, wire, simulator and fuzz tests are also in a suite named after their subsystem.
test_lib_inc = include_directories('lib')
subdir('lib')
subdir('gates')
subdir('unit')
subdir('fuzz')
subdir('chaos')
subdir('soak')
subdir('instructions')
subdir('witness')
# The simulator, all profiles: seeds that stay the same, and others that FLOTILLA_TEST_SEED chooses.
test('sim_fixed', sim_exe, args: ['--seeds', '100'], suite: ['sim', 'raft'], timeout: 300)
test('sim_rot', sim_exe, args: ['--profile', 'rot', '--seeds', '60'], suite: ['sim', 'raft'], timeout: 300)
test('sim_restore', sim_exe, args: ['--profile', 'restore', '--seeds', '60'], suite: ['sim', 'raft'], timeout: 300)
test('sim_votes', sim_exe, args: ['--profile', 'votes', '--seeds', '60'], suite: ['sim', 'raft'], timeout: 300)
test('sim_streams', sim_exe, args: ['--profile', 'streams', '--seeds', '8'], suite: ['sim', 'queue'], timeout: 300)
test('sim_random', sim_exe, args: ['--seeds', '140', '--from', 'random'], suite: ['sim', 'raft'], timeout: 300, priority: 1)
# Five nodes restore at once into a group that commits one entry per round trip.
test('sim_restore_narrow', sim_exe, args: ['--seed', '944558807', '--profile', 'restore'], suite: ['sim', 'raft'])
test('sim_ap_store_fixed', sim_ap_store_exe, args: ['--seeds', '36'], suite: ['sim', 'cluster'], timeout: 300)
test('sim_ap_store_random', sim_ap_store_exe, args: ['--seeds', '36', '--from', 'random'], suite: ['sim', 'cluster'], timeout: 300)
# An instance is removed three times running, each time in the millisecond of its registration.
test('sim_ap_store_removed_often', sim_ap_store_exe, args: ['--seed', '77755890'], suite: ['sim', 'cluster'])
test('sim_logs_fixed', sim_logs_exe, args: ['--seeds', '18'], suite: ['sim', 'telemetry'], timeout: 300)
# The date steps back while a node is paused, and the node fills a segment before its next round.
test('sim_logs_step_in_pause', sim_logs_exe, args: ['--seeds', '1', '--from', '1000005'], suite: ['sim', 'telemetry'])
test('sim_logs_random', sim_logs_exe, args: ['--seeds', '27', '--from', 'random'], suite: ['sim', 'telemetry'], timeout: 300)
test('sim_fleet_fixed', sim_fleet_exe, args: ['--seeds', '960'], suite: ['sim', 'fleet'], timeout: 300)
# A release command starts just before its withdrawal is committed.
test('sim_fleet_command_withdrawn', sim_fleet_exe, args: ['--seed', '1648'], suite: ['sim', 'fleet'])
test('sim_fleet_random', sim_fleet_exe, args: ['--seeds', '40', '--from', 'random'], suite: ['sim', 'fleet'], timeout: 300)
# Small bounds, each explored to its end; the audit shows that the states taken for equal are.
test('explore_quick', explore_exe, args: ['--quick', '--audit'], suite: ['explore', 'raft'], timeout: 120)
test('golden', python, args: [files('golden/golden_test.py'), explore_exe, story_exe], suite: ['explore', 'raft'], protocol: 'tap')
subdir('wire')
