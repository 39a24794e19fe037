/* The part of a server that belongs to the logs subsystem: storage, ingestion, queries, alerting,
 * scraping, and the Loki and syslog frontends. */
#ifndef LOGS_SERVER_LOGS_SERVER_H
#define LOGS_SERVER_LOGS_SERVER_H

#include "cluster_server/cluster_server.h"
#include "logstore_controller/logstore_controller.h"
#include "loki_listener/loki_listener.h"

/* Settings of log storage and of the Loki and syslog frontends, as the user gave them. */
struct logs_settings {
    const char *loki;                      /* "off" or an address; NULL for the default port */
    const char *loki_tls;                  /* listen address; NULL if disabled */
    const char *syslog;                    /* "off" or an address; NULL for the default port */
    const char *syslog_tls;                /* listen address; NULL if disabled */
    const char *syslog_timezone;           /* IANA name; NULL if unknown */
    const char *receivers[LOKI_RECEIVERS]; /* like `loki` */
    uint64_t retention;                    /* seconds; UINT64_MAX if not given */
    uint64_t metrics_retention;            /* likewise */
    uint64_t metrics_disk;                 /* MiB; 0 for half of the space */
    uint64_t disk;                         /* MiB; 0 to use whatever the disk can spare */
    const char *requests;                  /* "on" or "off" */
    uint64_t scrape_every;                 /* scrape interval in ms; 0 disables scraping */
    const char *scrape_config;             /* a path, or NULL */
};

/* The len of an address is 0 if its listener is disabled. */
struct logs_resolved_config {
    struct net_addr loki;
    struct net_addr loki_tls;
    struct net_addr syslog; /* UDP and TCP */
    struct net_addr syslog_tls;
    struct net_addr receivers[LOKI_RECEIVERS];
    bool loki_unnamed; /* see struct listener */
    bool syslog_unnamed;
    bool receivers_unnamed[LOKI_RECEIVERS];
    char syslog_timezone[64];  /* empty if unknown */
    bool requests;             /* the access log goes to the log store */
    uint64_t scrape_every_ms;  /* 0 disables scraping */
    const char *scrape_config; /* a path, or NULL */
    struct logstore_controller_cfg store;
};

struct logs_server {
    /* The application sets the following fields before the first component starts. */
    struct cluster_server *cluster;
    const struct logs_resolved_config *plan;
    struct journal *journal; /* not yet started; outlives the components */

    struct logstore_controller *logstore_controller;
    struct ingest *ingest;
    struct search_service *searches;
    struct live_tail_service *tails;
    struct alert_rules_controller *alert_rules;
    struct loki_listener *loki;
    struct syslog *syslog; /* NULL if disabled */
    struct call_counter *call_counter;
    struct scrape_controller *scrape; /* NULL if disabled */
};

extern const struct subsystem LOGS_SUBSYSTEM;

#endif
