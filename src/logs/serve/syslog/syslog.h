/* The syslog frontend: receives messages over UDP, TCP and TLS, and stores them as log lines.
 *
 * It runs on the first edge thread. docs/reference/syslog.md lists what is supported.
 *
 *   datagram ------------------+
 *   connection --> its buffer -+--> queue --> one batch at a time --> ingestion
 *
 * Syslog has no acknowledgements, so a message stays in the queue until it is durably stored. While
 * the queue is full, connections are not read and datagrams are dropped. Every dropped message is
 * counted. */
#ifndef SYSLOG_SYSLOG_H
#define SYSLOG_SYSLOG_H

#include "net/net.h"

struct ingest;
struct node;
struct syslog;
struct tls_context;

struct syslog_cfg {
    struct net_addr addr;   /* address of the UDP and TCP listeners; `len` 0 disables them */
    struct net_addr secure; /* address of the TLS listener; `len` 0 disables it */
    struct tls_context *const *tls; /* TLS contexts, indexed by edge thread number */
    struct ingest *ingest;
    uint64_t retention_ms;
    /* IANA name of the zone of timestamps that name none; empty if it is unknown */
    const char *timezone;
};

/* Opens the listeners and registers the metrics. Call after token_cache_open, and before any thread
 * prints the metrics. Blocks, so do not call it on an edge thread. `cfg` is copied. On failure,
 * everything is cleaned up and `note` gives the reason. */
ERR_CHECKED enum err syslog_start(struct node *node, const struct syslog_cfg *cfg,
                                  struct syslog **ret_syslog, struct err_note *note);
/* Stops the frontend; call once, on any thread. Connections are half-closed to notify the senders,
 * and then read until they are idle, for up to 2 s. `on_stopped` is called on the edge thread once
 * all received messages have been stored or rejected by the store. */
void syslog_stop(struct syslog *syslog, void (*on_stopped)(void *self), void *self);
/* Frees `syslog`, which may be NULL. Call after `on_stopped`, and after the node's metrics have
 * been printed for the last time. */
void syslog_free(struct syslog *syslog);

#endif
