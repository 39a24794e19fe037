app_sources += files('config.c', 'config_numbers.c', 'config_yaml.c')
