serve_sources += files('deliver_ack.c', 'deliver_barrier.c', 'deliver_dead_letter.c', 'deliver_home.c',
  'deliver_ack_order.c', 'deliver_dispatcher.c', 'deliver_pull.c', 'deliver_push.c', 'deliver_round.c', 'deliver_client_pull.c',
  'deliver_priority.c')
