cli_sources += files('compose.c', 'compose_command.c', 'compose_keys.c', 'compose_network.c', 'compose_project.c', 'compose_report.c', 'compose_startup.c', 'compose_storage.c', 'compose_yaml.c')
