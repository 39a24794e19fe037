serve_sources += files('deliver_ack.c', 'deliver_barrier.c', 'deliver_dead_letter.c', 'deliver_home.c',
  'deliver_order.c', 'deliver_outlet.c', 'deliver_pull.c', 'deliver_push.c', 'deliver_round.c', 'deliver_ticket.c')
