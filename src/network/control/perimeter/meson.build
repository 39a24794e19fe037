control_sources += files('perimeter.c', 'perimeter_firewall.c', 'perimeter_tunnel.c')
