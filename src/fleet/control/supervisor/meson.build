control_sources += files('supervisor.c', 'supervisor_exec.c', 'supervisor_container.c', 'supervisor_image.c',
  'supervisor_hangs.c', 'supervisor_instance.c', 'supervisor_isolation.c',
  'supervisor_launch.c', 'supervisor_registration.c', 'supervisor_output.c', 'supervisor_resources.c',
  'supervisor_password.c', 'supervisor_probe.c', 'supervisor_removal.c',
  'supervisor_report.c', 'supervisor_desired_state.c', 'supervisor_shims.c', 'supervisor_volume.c',
  'supervisor_network.c', 'supervisor_network_plan.c', 'supervisor_network_instances.c',
  'supervisor_router.c', 'supervisor_static_site.c',
  'supervisor_telemetry.c')
