/* Identifies deployed services, by their tokens and by where their connections come from
 * (ADR 0149).
 *
 * The fleet publishes a directory of instances for the whole process, and each edge's token cache
 * keeps a copy. The functions of access_table.h then find an instance's token like any other. Its
 * access_holder has a non-empty `service`.
 *
 *   supervisor --directory--> each edge --> access_by_secret, token_cache_service_of_connection */
#ifndef TOKEN_CACHE_TOKEN_CACHE_SERVICE_H
#define TOKEN_CACHE_TOKEN_CACHE_SERVICE_H

#include "token_cache/token_cache.h"

struct conn;

/* Returns the deployed service on this node that has opened the connection, or NULL. Works while
 * ACLs are disabled too; access_may then says what the service could do with a default policy of
 * deny. The result is valid until the end of this event loop iteration. `conn` may be NULL. For an
 * HTTP request, pass http_request_conn. Only a connection's first call is slow. */
const struct access_holder *token_cache_service_of_connection(struct node_edge *edge,
                                                              const struct conn *conn);

/* Returns the deployed service whose token has this hash, or NULL. The result has the same
 * lifetime, and also exists while ACLs are disabled. */
const struct access_holder *token_cache_service_by_secret(struct node_edge *edge,
                                                          const uint8_t hash[ACCESS_HASH_BYTES]);
bool token_cache_has_isolated_service(struct node_edge *edge);
/* For isolation while ACLs are disabled: returns the deployed service whose token has this hash, or
 * else the one that has opened the connection. `hash` may be NULL. Returns NULL at once if the
 * cluster has no isolated service. */
const struct access_holder *token_cache_service_for_isolation(struct node_edge *edge,
                                                              const struct conn *conn,
                                                              const uint8_t *hash);
/* Likewise, for a protocol without tokens: returns the deployed service on this node that has sent
 * a packet from `from` to `to`. A process is recognized only by its own user or cgroup. */
const struct access_holder *token_cache_service_of_sender(struct node_edge *edge,
                                                          const struct net_addr *from,
                                                          const struct net_addr *to, bool is_udp);
/* True if isolation forbids the connection's client to call `service`. A client that has closed the
 * connection before it was recognized could be any instance, and may call no isolated service. */
bool token_cache_denies_call(struct node_edge *edge, const struct conn *conn, struct bytes service);
/* If a deployed service has opened the connection, records for the service map that it has listed
 * the instances of `service`. */
void token_cache_record_lookup(struct node_edge *edge, const struct conn *conn,
                               struct bytes service);

/* True if ACLs are enabled or a service may be isolated, and the directory may lack an instance
 * that runs already, as just after a start of the server or of an instance. A client that is not
 * recognized should then wait. */
bool token_cache_services_are_pending(struct node_edge *edge);
/* Likewise, for a frontend that uses the directory only to isolate projects. */
bool token_cache_isolation_is_pending(struct node_edge *edge);
/* Calls `wait->done` with ERR_OK once the directory is no longer pending, or after a few seconds.
 * Call it only while the directory is pending, and cancel it with token_cache_cancel_wait.
 * token_cache_catch_up_with_leader includes this wait. */
void token_cache_await_services(struct node_edge *edge, struct token_cache_catch_up_wait *wait);

/* ---- publishing ------------------------------------------------------------------------------ */

/* How to recognize the connections of an instance on this node. A field that is 0 does not
 * apply. */
struct service_origin {
    uint64_t cgroup; /* ID of the instance's own cgroup, in version 2 */
    uint32_t uid;    /* a user that is neither root nor this process's user */
    uint32_t shim;   /* PID of an ancestor of all processes, if they run as this process's user */
    /* A container's IPv4 addresses in host byte order: its own, and the one with which it reaches
     * loopback listeners. */
    uint32_t addresses[2];
};

struct service_directory_entry {
    /* The hash of the token's secret. The token's ID is derived from it. */
    uint8_t hash[ACCESS_HASH_BYTES];
    struct bytes service;
    struct bytes needs; /* as for access_needs_next */
    struct service_origin origin;
};

/* Begins a directory with its members, which are sorted by name. */
void service_directory_write_members(struct writer *w, struct access_members members);
/* Appends an entry to a directory. If a connection fits several entries, the first counts. */
void service_directory_write(struct writer *w, const struct service_directory_entry *entry);
/* Replaces the directory with a copy of `directory`, which is pending until `pending_until` on
 * loop_clock. Any thread may call this. */
void token_cache_publish_services(struct bytes directory, clk_ns pending_until);

/* Makes the directory pending until the time `until`, or until it is next published.
 * `is_isolated` says that an isolated instance is about to start, of which the last directory may
 * know nothing. */
void token_cache_expect_services(clk_ns until, bool is_isolated);

#endif
