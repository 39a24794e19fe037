serve_sources += files('api_alerts.c', 'api_rules.c', 'api_rule_list.c',
  'prometheus_rules_api.c', 'alerts_api.c')
