/* Decides which gateways work for visitors, and when this node publishes them (ADR 0204).
 *
 * Every public gateway sends a report to the other nodes in each round. Time is counted in this
 * node's own rounds, so a node that was paused does not take the others for dead. */
#ifndef GATEWAY_SET_GATEWAY_SET_H
#define GATEWAY_SET_GATEWAY_SET_H

#include "bytes/bytes.h"

#define GATEWAY_READY_PATH "/.well-known/flotilla/ready"

enum {
    GATEWAY_SET_NODES = 256, /* above the highest node ID */
    GATEWAY_ADDRESS_MAX = 56,
    GATEWAY_REPORT_MAX = 128
};

/* What one node knows of another node's public port. Reports contain these numbers. */
enum gateway_port_state {
    GATEWAY_PORT_UNKNOWN, /* no successful connection is known */
    GATEWAY_PORT_OPEN,
    GATEWAY_PORT_LOST
};

struct gateway_report {
    char address[GATEWAY_ADDRESS_MAX]; /* IP:PORT; empty if the gateway is not public */
    bool lacks_address;                /* `address` is only a guess, and is private */
    bool is_blocked;                   /* the other nodes can no longer connect to the port */
    bool is_unready;
    bool offers_command;       /* the node has a failover command that is not backing off */
    uint32_t missing_routes;   /* routes to services without a reachable instance */
    uint32_t missing_services; /* deployed services without a reachable instance */
    uint32_t runs;             /* how often the node's command has ended */
};

/* The fields that the controller shares with the proxy. The first edge thread writes the counts. */
struct gateway_readiness {
    _Atomic uint32_t missing_routes;
    _Atomic uint32_t missing_services;
    _Atomic bool is_unready;
};

/* A recent successful probe. Both nodes keep it, so that it survives a restart of either. */
struct gateway_probe_success {
    uint64_t address_hash;
    uint32_t rounds_left;
};

struct gateway_set_peer {
    bool is_member;               /* set by the caller */
    enum gateway_port_state port; /* the caller resets it when the address changes */
    enum gateway_port_state our_port;
    uint32_t failed_probes; /* in a row */
    struct gateway_probe_success success_at_peer;
    struct gateway_probe_success success_at_self;
    uint32_t rounds_left; /* until the peer counts as silent */
    struct gateway_report report;
};

struct gateway_set {
    uint32_t self;
    bool has_command;
    bool is_cut_off;           /* set by the caller: no quorum is reachable */
    struct gateway_report own; /* the caller sets the address and what is missing */
    struct gateway_set_peer peers[GATEWAY_SET_NODES];
    bool is_running;
    uint32_t failures; /* of the command in a row, unless another node is in charge by now */
    /* The remaining fields are private. */
    uint32_t rounds;
    uint32_t worse_rounds;
    uint32_t stable_rounds;
    uint32_t retry_round;
    uint64_t digest;    /* of the working gateways; 0 if there are none */
    uint64_t published; /* the digest of the last run; 0 if the provider may have another state */
};

/* Encodes this node's report for one peer. `to` must hold GATEWAY_REPORT_MAX bytes. */
void gateway_set_write_report(const struct gateway_set *set, uint32_t peer, struct buf *to);
/* Stores a peer's report. A malformed report is ignored. */
void gateway_set_read_report(struct gateway_set *set, uint32_t from, struct bytes body);
/* Updates `port` with the result of a connection to the peer's public address. */
void gateway_set_count_probe(struct gateway_set_peer *peer, bool has_connected);
/* Ends a round, and updates `own`. If the result is true, at least one gateway works, and the
 * caller must run the command and then call gateway_set_end_run. */
bool gateway_set_step(struct gateway_set *set);
void gateway_set_end_run(struct gateway_set *set, bool has_succeeded);
/* Lists the reports of the working gateways by node ID, and returns their number. */
size_t gateway_set_working(const struct gateway_set *set,
                           const struct gateway_report *ret_reports[GATEWAY_SET_NODES]);

#endif
