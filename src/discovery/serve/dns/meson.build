serve_sources += files('dns.c', 'dns_response.c', 'dns_cache.c', 'dns_frontend.c', 'dns_recursor_lookup.c', 'dns_records.c',
  'dns_settings.c', 'dns_lru.c', 'dns_name_parser.c', 'dns_tcp.c', 'dns_zone.c', 'dns_forwarder.c', 'dns_agent_override.c',
  'dns_caller.c')
