control_sources += files('alert_journal.c', 'rule_evaluation.c', 'rule_schedule.c')
lib_deps += [dependency('libzstd')]
control_sources += files('alert_history.c', 'receiver_encryption.c', 'alert_notify.c', 'alert_rules.c', 'alert_replication.c',
  'alert_send.c', 'alert_status.c', 'alert_store.c', 'alerts.c', 'builtin_rules.c', 'problem_alerts.c',
  'receiver.c', 'rule.c', 'silence.c')
