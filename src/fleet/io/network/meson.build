io_sources += files('netlink.c', 'router.c', 'router_dns.c', 'router_firewall.c', 'router_relay.c', 'veth.c')
