serve_sources += files('api_alerts.c', 'api_rules.c', 'logs_api.c')
