control_sources += files('alert_history.c', 'alert_keys.c', 'alert_notify.c', 'alert_rules.c', 'alert_save.c',
  'alert_status.c', 'alert_store.c', 'alerts.c', 'builtin_rules.c', 'notification.c', 'receiver.c', 'rule.c', 'silence.c')
