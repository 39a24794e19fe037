proto_sources += files('mail_message.c', 'smtp.c')
