control_sources += files('notification.c', 'notification_text.c', 'receiver_config.c', 'receiver_matcher.c')
