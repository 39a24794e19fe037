/* The part of a server that belongs to the nacos subsystem: the frontend and its listeners. */
#ifndef NACOS_SERVER_NACOS_SERVER_H
#define NACOS_SERVER_NACOS_SERVER_H

#include "cluster_server/cluster_server.h"
#include "nacos/nacos.h"

/* The settings as the user gave them. Strings are NULL if not set. */
struct nacos_settings {
    const char *addr; /* "off", "auto" or an address */
    const char *tls;
};

struct nacos_subsystem_state {
    /* The application sets the following fields before the first component starts. */
    struct cluster_server *cluster;
    const struct nacos_cfg *plan;

    struct nacos_server *nacos;
};

extern const struct subsystem NACOS_SUBSYSTEM;

#endif
