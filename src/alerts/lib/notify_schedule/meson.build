lib_sources += files('notify_pace.c', 'notify_receipts.c')
