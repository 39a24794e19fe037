serve_sources += files(
  'gateway_anomalies.c', 'gateway_calls.c', 'gateway_certificates.c',
  'gateway.c', 'gateway_auth.c', 'gateway_tables.c', 'gateway_traffic.c', 'gateway_talk.c', 'gateway_door.c', 'gateway_breakers.c',
  'gateway_explain.c', 'gateway_feed.c', 'gateway_ports.c', 'gateway_top.c',
)
