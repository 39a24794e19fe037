/* Declares the internal state and functions of the client agent.
 *
 * All state belongs to the loop's thread, except `servers` and `sync_round_done`, which the syncer
 * thread also uses. */
#ifndef AGENT_AGENT_PRIV_H
#define AGENT_AGENT_PRIV_H

#include "agent/agent.h"
#include "agent_sync/agent_sync.h"
#include "consul_common/consul_agents.h"
#include "http/http_client.h"
#include "jobs/jobs.h"
#include "loop/udp.h"
#include "map/ip_set.h"
#include "prober/prober.h"
#include "process/process.h"
#include "web/web_access.h"

#include <stdatomic.h>

struct agent;

enum {
    AGENT_TOKEN_MAX = 256,
    AGENT_KEY_MAX = sizeof("service/") + REGISTRY_CHECK_ID_MAX
};

/* ---- requests to the servers: agent_rpc.c --------------------------------------------------- */

/* A request that is tried on one server after another, until a server responds or the deadline
 * passes. */
struct agent_rpc {
    struct http_fetch fetch; /* the caller sets method, target, host, fields, body, limits */
    bool idempotent;         /* true if the request is idempotent */
    clk_ns retry_timeout;    /* time limit for finding a server that accepts the request */
    clk_ns waits_until;      /* deadline of a blocking query; 0 for other requests */
    /* Called before each retry to update the request. May be NULL. */
    void (*on_retry)(struct agent_rpc *rpc);
    /* Called once with the result. ERR_OK means that `fetch` holds a response, ERR_REFUSED that no
     * server accepted the request, and ERR_UNKNOWN that a server may have executed it. Otherwise
     * `err` is ERR_CANCELED or an error of the fetch. */
    void (*on_done)(struct agent_rpc *rpc, enum err err);

    /* The remaining members are private. */
    struct agent *agent;
    struct list link; /* in agent->rpcs, from start to on_done */
    struct loop_timer pause;
    clk_ns began; /* start time of the current attempt */
    clk_ns until;
    bool is_sent;
    bool canceled;
    bool met_slow_server; /* an attempt reached a server and then timed out */
};

/* Starts the request. Its on_done callback is called later, never from within this call. */
void agent_rpc_start(struct agent *agent, struct agent_rpc *rpc);
/* Cancels the request; its on_done callback is called soon afterwards. Does nothing if the request
 * is not in progress. */
void agent_rpc_cancel(struct agent_rpc *rpc);
/* Chooses a server again if more have become available. Otherwise all agents would stay with the
 * server that they joined, or with the first server that returned after an outage. */
void agent_rpc_rebalance(struct agent *agent);

static inline bool agent_rpc_in_flight(const struct agent_rpc *rpc)
{
    return rpc->agent != NULL;
}

/* A request that the agent sends on its own behalf, with its own token. `text` holds the target and
 * the body. */
struct agent_internal_rpc {
    struct agent_rpc rpc;
    struct buf text;
};

/* Starts one of the agent's own requests. The first `target_len` bytes of `call->text` are the
 * request target, and the rest is the body. */
void agent_own_rpc_start(struct agent *agent, struct agent_internal_rpc *call,
                         enum http1_method method, size_t target_len,
                         void (*on_done)(struct agent_rpc *rpc, enum err err));
/* Sends the status and output of the check `id` to a server. Also used for the agent's
 * heartbeat. */
void agent_report_check_status(struct agent *agent, struct agent_internal_rpc *call,
                               struct bytes id, enum registry_status status, struct bytes output,
                               void (*on_done)(struct agent_rpc *rpc, enum err err));

/* The steps of joining, in order. Each successful request advances one step. The agent returns to
 * the first step when the servers do not know its node. */
enum agent_join_step {
    AGENT_CLAIMS_NAME,
    AGENT_REGISTERS,
    AGENT_ADOPTS_SERVICES, /* the three adoption steps are skipped if the store is complete */
    AGENT_ADOPTS_CHECKS,
    AGENT_ADOPTS_REST,
    AGENT_ADDS_HEARTBEAT,
    AGENT_JOINED
};

/* The agent's services and checks; see agent_store.h. */
struct agent_store {
    json_t *entries;
    bool is_complete;       /* the registrations in the catalog have been adopted */
    uint64_t files_version; /* see agent_sync_copy_definitions */
    bool probes_due;        /* the checks have changed since agent_checks_start_from_store */

    struct list writes;          /* struct agent_write */
    struct http_request *writer; /* the write in progress, or NULL */

    struct workers *workers;
    struct jobs *jobs;
    struct job job;
    bool is_saving;  /* the job owns `text`, `save_err` and `save_note` */
    bool save_due;   /* save as soon as possible */
    bool is_unsaved; /* save at the latest when the agent stops */
    struct buf text;
    enum err save_err;
    struct err_note save_note;

    struct agent_internal_rpc update; /* the catalog update in progress */
    struct http_field fields[3];
    char sent_key[AGENT_KEY_MAX];
    json_t *sent;      /* array of the entries in the update; the first has `sent_key` */
    bool sent_status;  /* the update has only the status of a TTL check */
    bool is_compared;  /* a listing has arrived since the agent joined */
    uint64_t sweep_ms; /* when to deregister unknown entries next */
};

/* A running client agent. agent_run creates and frees it. */
struct agent {
    const struct agent_conf *conf;
    const struct agent_conf_addresses_and_keys *plan;
    const struct server_plan *settings;
    struct loop *loop;
    struct process_signals signals;
    /* contents of the file `doors` (known servers); used only by the syncer thread */
    struct buf saved_servers;
    struct server_list servers;
    struct agent_sync_thread_state *syncer;
    atomic_bool sync_round_done; /* set by the syncer thread after each round */
    struct loop_hook hook;
    unsigned open; /* number of objects that still have to finish closing */
    bool stopping;
    bool leaves;
    /* the client's leave request, which is answered once the agent has left */
    struct http_request *leave_request;

    /* The connection to the servers. */
    struct http_client client;
    struct keyring *keyring;
    struct tls_context *keys; /* NULL if connections are unencrypted */
    struct net_addr server;   /* the current server; len is 0 if none is chosen */
    size_t choices;           /* the number of available servers when last counted */
    struct list rpcs;
    /* recent timeouts of heartbeats, less the fast responses since; scales the agent's timeouts */
    uint32_t slow_heartbeats;
    struct http_field own_fields[2]; /* headers with the agent's name and token */
    struct bytes default_token;      /* used for clients that send no token */
    /* storage for the agent token and the default token, if set through the API */
    char tokens_set[2][AGENT_TOKEN_MAX];

    /* Registration and heartbeat of the agent's Consul node. */
    enum agent_join_step step;
    struct agent_internal_rpc heartbeat;
    struct loop_timer heartbeat_timer;
    bool reached_server;        /* true once any server has responded */
    bool is_known;              /* true while the servers are believed to know this agent's node */
    bool is_disconnected;       /* true if no server accepted the last heartbeat */
    struct err_note last_error; /* the error that was logged last */

    /* Listeners for the agent's clients. */
    struct http_server http;
    struct tls_context *certificate; /* NULL if there is no HTTPS port */

    struct {
        struct udp_socket udp;
        struct tcp_listener tcp;
        struct ip_set private_networks;
        struct ip_set clients;           /* from -dns-clients */
        struct dns_forwarder *forwarder; /* NULL if the agent has no recursors */
        struct list conns;
        size_t conn_count;
        size_t lookup_count;
        bool is_open;
    } dns;

    struct agent_store store;

    /* Health checks that the agent runs. */
    struct tls_context *trust;
    struct prober *prober;
    struct list checks;
    struct agent_internal_rpc listing;
    struct agent_internal_rpc report;
    char listing_etag[CONSUL_AGENT_HASH_MAX];
    bool listing_due;
    /* True if all of the node's services and checks come from configuration files, so removing the
     * node loses nothing. */
    bool all_of_files;
};

/* Registers the agent's node again. Call it when the servers do not know the node. */
void agent_rejoin(struct agent *agent);
/* Stops the agent. If `leaves` is set, the agent also deregisters its node. */
void agent_stop(struct agent *agent, bool leaves);

/* Handles a client's HTTP request, usually by forwarding it to a server. Defined in
 * agent_forward.c. */
void agent_on_request(struct http_request *request);
/* Forwards a request to a server, and calls agent_apply_forwarded_write before it relays the
 * response. */
void agent_forward(struct agent *agent, struct http_request *request);

/* These functions return true if the store takes over responding to the request. The first is
 * called before a request is forwarded. The second is called afterwards, with the server's status,
 * or with 0 if no server responded. Defined in agent_local_write.c. */
bool agent_try_serving_locally(struct agent *agent, struct http_request *request);
bool agent_apply_forwarded_write(struct agent *agent, struct http_request *request,
                                 uint16_t status);

/* Loads the store; a file that cannot be read is logged. Defined in agent_store.c. */
void agent_store_open(struct agent *agent);
/* Saves and frees the store. No request to a server may be in progress. */
void agent_store_close(struct agent *agent);
/* Starts the next client write, save or catalog update, unless one is in progress. */
void agent_store_run_pending_work(struct agent *agent);
/* Records the latest result of the check `id`, if the store has that check. */
void agent_store_set_check_status(struct agent *agent, struct bytes id, enum registry_status status,
                                  struct bytes output);
/* True if the agent could register all of its node's services and checks again. */
bool agent_store_can_reregister_all(const struct agent *agent);
/* Takes the server's response in an adoption step; does nothing in other steps. Defined in
 * agent_adopt.c. */
void agent_import_catalog_registrations(struct agent *agent, struct bytes answer);
/* Schedules the registration of the whole store. Defined in agent_anti_entropy.c. */
void agent_catalog_resync_all(struct agent *agent);
/* True if a service has EnableTagOverride, so that only the catalog may know its tags. */
bool agent_has_tag_override(const struct agent *agent);
/* Schedules the updates that a valid response to CONSUL_AGENT_CHECKS shows to be necessary. */
void agent_reconcile_with_catalog(struct agent *agent, struct bytes listing);

/* Opens the agent's DNS port, and counts the opened sockets in agent->open. Fails like tcp_listen.
 * Defined in agent_dns.c. */
ERR_CHECKED enum err agent_dns_open(struct agent *agent, struct err_note *note);
void agent_dns_close(struct agent *agent);

/* Fetches the list of the node's checks from a server. If a fetch is in progress, the new fetch
 * starts after its response. Defined in agent_checks.c. */
void agent_checks_fetch(struct agent *agent);
/* Runs the checks in the store, for as long as no server lists the node's checks. */
void agent_checks_start_from_store(struct agent *agent);
/* Stops all of the agent's health checks. */
void agent_checks_stop(struct agent *agent);

#endif
