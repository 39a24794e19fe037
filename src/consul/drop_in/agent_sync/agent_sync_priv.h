/* Declares the internal state and functions of the syncer thread. */
#ifndef AGENT_SYNC_AGENT_SYNC_PRIV_H
#define AGENT_SYNC_AGENT_SYNC_PRIV_H

#include "agent_sync/agent_sync.h"
#include "agent_watch/agent_watch.h"
#include "http/http_call.h"
#include "token_cache/token_cache.h"

/* The syncer. Its thread repeats one round: reload the files if requested, update the
 * registrations, contact the servers, and then wait for a delay or until `due` is set. */
struct agent_sync_thread_state {
    struct agent_sync_cfg cfg;
    pthread_t thread;
    struct agent_watch_thread_state *watches;
    json_t *defined_at_start; /* `registered` before the thread started */

    pthread_mutex_t lock; /* guards the members from here to `wanted` */
    bool due;
    bool stopping;
    bool serves;
    bool register_all; /* true if all definitions must be registered again */
    char vouched[TOKEN_CACHE_VOUCHED_MAX];
    bool reload_due;
    uint64_t reloads_begun;
    uint64_t reloads_ended;
    struct err_note reload_note; /* error of the last reload; empty if it succeeded */
    json_t *joins;               /* array of join addresses, as strings */
    json_t *joined;          /* maps each join address to the time a server last responded there */
    uint64_t wanted_version; /* incremented whenever `wanted` is replaced */
    /* Like agent_conf.defined, with each entry's token filled in. Only the syncer thread modifies
     * it. */
    json_t *wanted;

    /* The remaining members are used only by the syncer thread. */
    /* Definitions still to be registered, keyed like `wanted`. The value is true once a rejection
     * has been logged. */
    json_t *pending;
    /* Maps the key of each registered definition to its token. Also saved in a file. */
    json_t *registered;
    /* Maps a server's address to the set of join addresses that resolved to it in this round. */
    json_t *joins_at;
    struct http_caller *caller; /* the connections to the servers; NULL before the first request */
    struct tls_keys caller_keys;
    clk_ns discovery_timeout;
    bool first_token_due;
    clk_ns pause;               /* current retry delay; 0 if the last round left no work */
    struct err_note last_error; /* the last logged error from contacting the servers */
};

/* Returns the caller whose connections use `keys`. Connections are kept between requests, because a
 * TLS handshake costs a server far more than a greeting or a registration. */
struct http_caller *agent_sync_http_caller(struct agent_sync_thread_state *syncer,
                                           const struct tls_keys *keys);

/* Loads the list of services and checks that a previous run of the process registered. Defined in
 * agent_sync_definitions.c. */
void agent_sync_definitions_open(struct agent_sync_thread_state *syncer);
/* Makes the services and checks in `conf` the desired set of definitions. */
void agent_sync_set_definitions(struct agent_sync_thread_state *syncer,
                                const struct agent_conf *conf);
/* Registers pending definitions and deregisters obsolete definitions. Returns false if work
 * remains; if the cluster rejected a definition, `note` says why. */
bool agent_sync_apply_definitions(struct agent_sync_thread_state *syncer, struct err_note *note);

#endif
