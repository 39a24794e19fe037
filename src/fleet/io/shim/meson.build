io_sources += files('container_monitor.c', 'exec.c', 'instance_context.c', 'instance_runner.c', 'launch.c',
  'line_splitter.c', 'mount_namespace.c', 'resource_guard.c', 'secret_redaction.c', 'service_user.c', 'shim.c',
  'shim_link.c', 'shim_main.c', 'spawner.c', 'spawner_main.c', 'spawner_watch.c', 'spool.c',
  'state_directory.c', 'volumes.c', 'wire.c')
