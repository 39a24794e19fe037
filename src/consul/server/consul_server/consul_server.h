/* The part of a server that belongs to the consul subsystem: the Consul API on the HTTP port, and
 * the expiry of Consul sessions. */
#ifndef CONSUL_SERVER_CONSUL_SERVER_H
#define CONSUL_SERVER_CONSUL_SERVER_H

#include "cluster_server/cluster_server.h"

struct consul_subsystem_state {
    struct cluster_server *cluster; /* set by the application */
    struct session_expiry_controller *lock_expiry;
};

extern const struct subsystem CONSUL_SUBSYSTEM;

#endif
