io_sources += files('container.c', 'container_bundle.c', 'container_config.c', 'container_exec.c', 'container_files.c',
  'container_init.c', 'container_limits.c', 'container_seccomp.c', 'container_sidecar.c', 'container_user.c')
