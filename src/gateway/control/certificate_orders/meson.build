control_sources += files('certificate_orders.c', 'certificate_orders_attempt.c', 'certificate_orders_dns.c',
  'certificate_orders_scan.c', 'certificate_orders_watch.c')
