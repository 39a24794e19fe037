/* The health checker's inside: shared by the files of this directory only.
 *
 *   health.c        the owned checks: following the table, timers, verdicts, proposals
 *   health_probe.c  HTTP and TCP probes
 *   health_lease.c  renewals from clients of this node and of others
 *   health_soft.c   verdicts go to the soft map, and from there to the log
 *   health_again.c  what was registered again */
#ifndef HEALTH_HEALTH_PRIV_H
#define HEALTH_HEALTH_PRIV_H

#include "health/health.h"
#include "http/http_client.h"
#include "map/map.h"
#include "names/names.h"
#include "node/node_ext.h"
#include "registry/registry.h"

enum {
    HOST_MAX = 256,
    OUTPUT_KEPT = 4096 /* bytes of a check's output, as Consul has it */
};

struct owned;

/* Where a probe goes. */
struct probe_target {
    char host[HOST_MAX];
    uint16_t port;
    bool tls;
    char *tls_name;   /* that the certificate must be for; owned */
    char *path;       /* HTTP; owned */
    char *host_field; /* HTTP, what Host says; owned */
    struct net_addr addr;
    struct net_addr other; /* where it may be reached when nobody listens at addr; or none */
    bool elsewhere;        /* this probe has tried both */
    clk_ns known_until;    /* the addresses, of a name */
};

struct owned {
    struct map_node by_key;
    struct health *health;
    uint32_t node;
    char *id;
    char *instance_id; /* "": a check of the node */
    uint64_t life;     /* its create index */
    uint64_t epoch;
    uint64_t modify_index;
    uint64_t probe_digest; /* of its definition */
    enum registry_check_type type;
    enum registry_status status; /* as proposed or stored last */
    char *output;
    size_t output_len;
    clk_ns output_at; /* when one was stored last without a new status; 0: never */
    char *later;      /* a newer one that is stored when later_timer ends; owned */
    size_t later_len;
    struct loop_timer later_timer;
    uint64_t interval_ms;
    uint64_t timeout_ms;
    uint64_t ttl_ms;
    uint64_t reap_after_ms;
    uint32_t success_needed;
    uint32_t failures_needed;
    uint32_t warning_after; /* failures; 0: none */
    uint32_t output_max;    /* bytes; 0: OUTPUT_KEPT */
    uint32_t successes;
    uint32_t failures;
    bool has_passed; /* or warned, since it is looked after here or was registered again */
    char *url;       /* HTTP URL or TCP address, for messages */
    enum http1_method method;
    char method_name[REGISTRY_METHOD_MAX + 1];
    struct http_field *fields;
    size_t field_count;
    char *body; /* of the request; owned */
    size_t body_len;
    bool stays;      /* no redirect is followed */
    bool tls_any;    /* whatever the certificate is */
    bool says_local; /* its host is localhost or the like */
    struct probe_target target;
    struct loop_timer timer;      /* next probe, or the TTL's end */
    struct loop_timer reap_timer; /* critical for too long */
    struct loop_timer copy_timer; /* health_copy_to_log */
    bool is_noted;                /* health_note_unstored */
    bool ttl_told;                /* the end of this TTL was proposed */
    bool probing;
    bool gone;          /* not ours any more: freed when nothing is under way */
    uint32_t under_way; /* probes, proposals */
    uint32_t proposals;
    struct http_fetch fetch;
    clk_ns answer_by; /* the end of all fetches of this probe */
    char *moved_to;   /* path of a page that has moved; owned */
    uint32_t moves;
    struct conn conn;
    char refusal[TLS_REASON_MAX]; /* of `conn` */
    enum err connect_result;
    struct names_ask lookup;
};

struct health {
    struct node *node;
    struct tls_context *trust; /* of probes over TLS */
    struct node_edge *edge;
    struct loop *loop;
    struct http_client client;
    struct node_watch watch;
    struct node_listener listener;
    struct node_frame_handler frames;
    struct loop_call sync; /* reads the table again after changes */
    struct map checks;
    struct list dirty; /* struct dirty_key */
    bool all_dirty;
    struct names *names; /* made when the first one must be looked up */
    struct list remotes; /* renewals under way at other nodes */
    uint32_t remote_count;
    uint64_t next_remote;
    struct loop_timer remote_timer;
    uint32_t objects;      /* owned checks that are not freed yet */
    _Atomic bool stopping; /* the names' thread looks, too */
    void (*on_stopped)(void *self);
    void *on_stopped_self;
};

/* health.c */
struct owned *health_find(struct health *health, uint32_t node, struct bytes check_id);
/* Applies a verdict: remembers it and proposes it when it changes something; true when it did.
 * done: NULL, or it hears what became of it, during this call when there is nothing to wait for;
 * ERR_OK: it is stored, or will be if it is an output alone that comes soon after another. */
bool health_verdict(struct owned *owned, enum registry_status status, struct bytes output,
                    void (*done)(void *self, enum err err), void *self);
/* What is kept of an output: its beginning, and how long it was, in dest when it must be cut. */
struct bytes health_shorten(const struct health *health, size_t max, struct bytes output,
                            char dest[REGISTRY_OUTPUT_MAX + 1]);
/* The TTL begins anew. */
void health_touch(struct owned *owned);
/* One thing less is under way; frees a check that is gone. */
void health_release(struct owned *owned);

ERR_CHECKED enum err health_propose(struct owned *owned, uint16_t kind, const struct buf *body,
                                    void (*done)(void *self, enum err err), void *self);

/* health_soft.c */
/* Whether the soft map has the health of checks, and their leases. */
bool health_is_soft(const struct health *health);
ERR_CHECKED enum err health_soft_judge(struct owned *owned, enum registry_status status,
                                       struct bytes output);
ERR_CHECKED enum err health_soft_begin_ttl(struct owned *owned);
/* False: its instance is CP. */
bool health_soft_reap(struct owned *owned);
/* Soon, and until it has arrived. */
void health_copy_to_log(struct owned *owned);
/* The first level: readers here must not take for well what cannot be stored as dead. */
void health_note_unstored(struct owned *owned, bool fails);
/* Whether the catalog shows such a note in this output. */
bool health_is_note(struct bytes output);

/* health_probe.c */
void health_probe_setup(struct owned *owned, const struct registry_check *check);
void health_probe_free(struct owned *owned);
void health_probe_start(struct owned *owned);
void health_probe_cancel(struct owned *owned);
/* Its service may be about to start: as if it had never passed. */
void health_probe_again(struct owned *owned);

/* health_lease.c */
void health_lease_init(struct health *health);
/* On the duties' thread. */
void health_lease_run(struct health *health);
void health_lease_done(struct health *health);

#endif
