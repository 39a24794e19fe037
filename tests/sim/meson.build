# The simulator: whole nodes over a virtual clock, disk and network. Only its sources are named here; the root declares
# the program, so that it is build/sim.
sim_sources = files(
  '../lib/linear.c',
  '../lib/mem_disk.c',
  'sim_check.c',
  'sim_churn.c',
  'sim_client.c',
  'sim_clock.c',
  'sim_coverage.c',
  'sim_damage.c',
  'sim_fault.c',
  'sim_groups.c',
  'sim_level.c',
  'sim_linear.c',
  'sim_lock.c',
  'sim_main.c',
  'sim_member.c',
  'sim_net.c',
  'sim_node.c',
  'sim_payload.c',
  'sim_profile.c',
  'sim_quiet.c',
  'sim_request.c',
  'sim_restore.c',
  'sim_run.c',
  'sim_session.c',
  'sim_state.c',
  'sim_stream.c',
  'sim_stream_model.c',
  'sim_votes.c',
  'sim_watch.c',
)
sim_inc = [include_directories('.'), include_directories('../lib')]
sim_deps = [base_dep, core_dep, proto_dep, io_dep, node_dep]
# That of the AP store, build/sim-ap-store.
sim_ap_store_sources = files('sim_main.c', 'ap_store/checks.c', 'ap_store/clients.c', 'ap_store/faults.c', 'ap_store/world.c')
# That of the log store, build/sim-logs.
sim_logs_sources = files('../lib/mem_disk.c', 'sim_main.c', 'logs/checks.c', 'logs/faults.c', 'logs/world.c')
# That of the fleet, build/sim-fleet.
sim_fleet_sources = files('../lib/manifest_text.c', 'sim_main.c', 'fleet/checks.c', 'fleet/faults.c', 'fleet/nodes.c',
  'fleet/world.c')
