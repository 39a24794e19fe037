serve_sources += files('api_alerts.c', 'api_rules.c', 'alerts_api.c')
