/* The DNS frontend: serves Consul's names for services and nodes over UDP and TCP, and forwards
 * queries for other names to recursors (upstream DNS servers).
 *
 * Every edge thread receives UDP datagrams; the first edge thread also accepts TCP connections.
 * Responses come from data that each thread has rendered from the catalog, so no leader is needed.
 * docs/reference/dns.md lists what is supported; docs/adr/0034-dns.md explains the design.
 *
 *   datagram --> check the source --+
 *   connection --> tcp -------------+--> answer --> subject: parse the name
 *                                          |  +---> records --> zone
 *                                          +------> cache --> lookup --> recursor */
#ifndef DNS_DNS_H
#define DNS_DNS_H

#include "dns/dns_settings.h"

struct dns_server;
struct node;

/* Starts listening and registers the DNS metrics. Call it after token_cache_open and before the
 * node's metrics are first printed. It blocks, so do not call it on an edge thread. `cfg` is
 * copied. On failure everything is released and `note` gives the reason. */
ERR_CHECKED enum err dns_start(struct node *node, const struct dns_cfg *cfg,
                               struct dns_server **ret_dns, struct err_note *note);
/* Stops the DNS frontend; queries that are waiting for a recursor get SERVFAIL. Call it once, from
 * any thread. `on_stopped` is called on an edge thread. */
void dns_stop(struct dns_server *dns, void (*on_stopped)(void *self), void *self);
/* Frees the DNS frontend. Call it after `on_stopped` has run and the node's metrics have been
 * printed for the last time. Accepts NULL. */
void dns_free(struct dns_server *dns);

#endif
