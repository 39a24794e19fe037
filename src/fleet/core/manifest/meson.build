core_sources += files('manifest.c', 'manifest_container.c', 'manifest_schema.c', 'manifest_show.c', 'manifest_volume.c',
  'manifest_database.c', 'manifest_env.c', 'manifest_network.c', 'manifest_password.c', 'manifest_project.c', 'manifest_static.c',
  'secret_reference.c')
