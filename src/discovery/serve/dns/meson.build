serve_sources += files('dns.c', 'dns_response.c', 'dns_cache.c', 'dns_frontend.c', 'dns_lookup.c', 'dns_records.c',
  'dns_settings.c', 'dns_lru.c', 'dns_subject.c', 'dns_tcp.c', 'dns_zone.c', 'dns_forwarder.c', 'dns_override.c')
