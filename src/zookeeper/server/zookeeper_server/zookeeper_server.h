/* The part of a server that belongs to the zookeeper subsystem: its settings and the frontend. */
#ifndef ZOOKEEPER_SERVER_ZOOKEEPER_SERVER_H
#define ZOOKEEPER_SERVER_ZOOKEEPER_SERVER_H

#include "cluster_server/cluster_server.h"
#include "kv_server/kv_server.h"
#include "missed_lookups/missed_lookups.h"
#include "zookeeper/zookeeper.h"

/* The settings of the ZooKeeper frontend as the user gave them. Strings are NULL if not set. */
struct zookeeper_settings {
    const char *addr;      /* "off" or an address; NULL for the default port */
    const char *tls;       /* TLS listen address */
    const char *commands;  /* listen address of the admin server */
    const char *advertise; /* HOST:PORT */
    uint64_t clients;      /* maximum connections per address; 0 for no limit */
    uint64_t tick;         /* milliseconds */
    const char *super;     /* the superuser's digest */
    const char *users;     /* file of SASL users */
    /* Enabled four-letter commands, "WORD,..." or "*". NULL enables the commands that reveal
     * nothing about clients. */
    const char *words;
};

struct zookeeper_resolved_config {
    struct zookeeper_cfg cfg; /* without `tls`, `sessions` and `limits`; zeroed if disabled */
    struct zookeeper_limits limits;
    bool unnamed; /* see struct listener */
};

struct zookeeper_server {
    /* The application sets the following fields before the first component starts. */
    struct cluster_server *cluster;
    const struct zookeeper_resolved_config *plan;
    const struct kv_server *kv;

    struct zookeeper *zookeeper; /* NULL if disabled */
    struct missed_lookups *missed_lookups;
};

extern const struct subsystem ZOOKEEPER_SUBSYSTEM;

#endif
