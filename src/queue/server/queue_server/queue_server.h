/* The part of a server that belongs to the queue subsystem: the broker, JetStream and the NATS
 * frontend. */
#ifndef QUEUE_SERVER_QUEUE_SERVER_H
#define QUEUE_SERVER_QUEUE_SERVER_H

#include "cluster_server/cluster_server.h"
#include "nats/nats_settings.h"

/* Settings of the NATS frontend, as the user gave them. */
struct queue_settings {
    const char *addr;      /* "off" or an address; NULL for the default port */
    const char *monitor;   /* "off" or an address; NULL for the default port */
    const char *advertise; /* HOST:PORT or "off"; NULL for the listen address */
    const char *tls;
    const char *domain; /* JetStream domain; NULL if not set */
    bool monitor_tls;
    const char *websocket; /* WebSocket address; NULL or "off" if disabled */
    bool websocket_tls;
    const char *origins;
    uint64_t file_store_max;
    uint64_t memory_store_max;
    struct nats_limits limits;
};

struct queue_resolved_config {
    struct nats_cfg nats;
    bool has_tls; /* the NATS listener offers TLS */
    bool unnamed; /* see struct listener */
    bool monitor_unnamed;
};

struct queue_server {
    /* The application sets the following fields before the first component starts. */
    struct cluster_server *cluster;
    const struct nats_cfg *cfg;

    struct jetstream *jetstream;
    struct nats_frontend *nats; /* NULL if disabled */
};

/* Disconnects NATS clients gradually, and then calls `on_empty`, on any thread. */
void queue_server_drain(struct queue_server *server, void (*on_empty)(void *self), void *self);

extern const struct subsystem QUEUE_SUBSYSTEM;

#endif
