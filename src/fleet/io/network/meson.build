io_sources += files('client_address.c', 'netlink.c', 'overlay.c', 'router.c', 'router_dns.c', 'router_firewall.c', 'router_relay.c', 'veth.c')
