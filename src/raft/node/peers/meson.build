node_sources += files('peers.c', 'peers_conn.c', 'peers_dial.c', 'peers_hello.c', 'peers_join.c', 'peers_lane.c',
  'peers_lobby.c', 'peers_address_change.c', 'peers_relay_choice.c', 'peers_relay.c', 'peers_address_search.c', 'peers_secure.c')
