/* The gateway's state on one edge thread: the proxy, and the watchers that keep the proxy's tables
 * current.
 *
 * Internal to the gateway frontend, and shared by gateway.c and gateway_tables.c. */
#ifndef GATEWAY_GATEWAY_MOUNT_H
#define GATEWAY_GATEWAY_MOUNT_H

#include "broadcast/news.h"
#include "catalog_watch/catalog_watch.h"
#include "gateway/gateway.h"
#include "gateway/gateway_certificates.h"
#include "loop/loop.h"
#include "node/node.h"
#include "problem_monitor/problem_monitor.h"
#include "token_cache/token_cache.h"
#include "web/web.h"

struct json_out;
struct traffic_rule;
struct web_ask;

struct gateway_mount {
    struct gateway *gateway;
    struct node_edge *edge;
    struct gateway_edge *proxy;
    struct web_frontend frontend;
    enum err err; /* result of the startup */
    struct err_note note;
    /* State for keeping the service tables current; see gateway_tables.c. */
    struct catalog_watch catalog_watch;
    struct node_reading reading;
    struct loop_call refresh;
    bool left;  /* true once this thread has stopped following the node's changes */
    bool given; /* true if the configuration has services that need no registration */
    /* True once the traffic table is up to date after startup. The services are up to date after
     * the next read. */
    bool caught_up;
    /* State for exchanging circuit breaker reports; see gateway_talk.c. */
    struct news_listener news;
    struct loop_timer hear;
    clk_ns heard;
    struct loop_timer await; /* timer used by gateway_await_held */
    struct loop_timer readiness_timer;
    struct token_cache_catch_up_wait callers; /* linked while requests wait for the directory */
    struct token_cache *kept_token_cache;     /* a reference, from gateway_let_go on */
    struct deployment_follower deployments;
    /* State for receiving calls between services; see gateway_calls.c. */
    struct loop_watch call_watch;
    int call_socket;
    bool takes_calls;
    /* State for the instance feed; see gateway_feed.c. */
    int feed;          /* the feed that this thread writes, or -1 */
    off_t feed_offset; /* of the next record to read */
    struct loop_timer feed_timer;
    uint32_t guards_digest;
};

/* Other versions read these numbers, so they never change. */
enum gateway_feed_kind {
    GATEWAY_FEED_SERVICE, /* all instances of a service */
    GATEWAY_FEED_INSTANCE,
    GATEWAY_FEED_REMOVAL
};

/* Start writing and start reading, if there is a feed. gateway_feed_close ends either. */
void gateway_feed_open(struct gateway_mount *mount);
void gateway_feed_follow(struct gateway_mount *mount);
void gateway_feed_close(struct gateway_mount *mount);
void gateway_feed_append(struct gateway_mount *mount, enum gateway_feed_kind kind,
                         struct bytes name, const struct gateway_endpoint_def *defs, size_t count);
/* Returns a number that changes with the configuration, and with the guards of deployed routes. */
uint32_t gateway_feed_digest_guards(const struct traffic_table *table);

/* Creates `count` socket pairs. The caller closes them, also after a failure. */
ERR_CHECKED enum err gateway_calls_create_sockets(uint32_t count,
                                                  struct handover_sockets *ret_edges,
                                                  struct handover_sockets *ret_router,
                                                  struct err_note *note);
void gateway_calls_start(struct gateway_mount *mount, int socket);
void gateway_calls_stop(struct gateway_mount *mount);

/* Loads the service tables and keeps them current from now on. Call it on the edge thread. Returns
 * ERR_FULL if there are too many watches; gateway_tables_leave must be called even then. */
ERR_CHECKED enum err gateway_tables_follow(struct gateway_mount *mount);
void gateway_tables_leave(struct gateway_mount *mount);
/* Handles GET and PUT /v1/flotilla/breakers. */
void gateway_breakers(const struct web_ask *ask);
void gateway_talk_start(struct gateway_mount *mount);
void gateway_talk_stop(struct gateway_mount *mount);
/* Schedules a re-read of all services on the event loop. */
void gateway_tables_read_all(struct gateway_mount *mount);
/* Reads the services that are due at once, without waiting for the event loop. */
void gateway_tables_read_now(struct gateway_mount *mount);

void gateway_mount_door(struct gateway_mount *mount, struct web *web);
/* Handles POST /v1/flotilla/explain: reports how the gateway would handle a request, whose request
 * line and headers are given in the body. */
void gateway_explain(const struct web_ask *ask);
/* Writes the fields that describe a route's access control. Returns false if the route rejects
 * every request, because its policy is unusable. */
bool gateway_auth_explain(struct json_out *out, const struct traffic_rule *rule, uint32_t kinds);
/* Reads the secrets of a new table's authentication policies, and logs the unreadable ones. */
void gateway_auth_open(struct traffic_table *table, const struct secret_source *source,
                       struct table_txn *txn);
/* Handles GET /v1/flotilla/ports. */
void gateway_list_ports(const struct web_ask *request);
/* Handles GET /v1/flotilla/top. */
void gateway_top(const struct web_ask *ask);

/* Takes a reference for work that is being posted to an edge thread. The gateway does not finish
 * stopping until gateway_release has dropped the reference. */
void gateway_hold(struct gateway *gateway);
void gateway_release(struct gateway *gateway);

/* State of the controller that follows the gateway configuration and builds one traffic table for
 * all edge threads. See gateway_traffic.c. */
struct gateway_traffic {
    struct node_edge *controller_thread; /* the controller thread, on which this controller runs */
    struct gateway_mount *mounts;
    uint32_t count;
    struct node_watch watches[4];
    struct node_watch secrets_watch;
    struct node_watch origin_watch;
    struct node_watch console_watch;
    char api_address[NET_ADDR_TEXT_MAX]; /* where the console's route leads */
    struct secret_source secrets;
    struct node_listener listener;
    struct node_look look;
    struct loop_call start;
    struct traffic_table *built;
    struct gateway_tls_hosts *built_hosts;
    struct gateway_certificates certificates;
    struct loop_timer again; /* see `again_in` in struct gateway_certificates */
    enum err err;            /* result of building the table */
    bool building;
    bool changed;          /* true if the configuration has changed since the last build began */
    uint64_t told_version; /* last version whose rejected routes and policies were logged */
    /* State for finding out when the node has caught up, that is, when its state is at least as new
     * as before it started. */
    struct node_reading catching_up;
    struct loop_timer once_more;
    bool caught_up;
    bool complete; /* true if the node had caught up when the current build began */
    /* Called once, when the first table has been posted to all edge threads or could not be
     * built. */
    void (*on_first)(void *self);
    void *on_first_self;
    bool told_first;
    struct problem_source problems;

    /* The routes with a problem, as {code u16 | ID blob}: in the table being built, and in use. */
    struct buf built_route_problems;
    struct buf route_problems;
};

/* Starts following the gateway configuration. Call it on the thread of `traffic->duties`.
 * `on_first` is called later, whatever this function returns. Returns ERR_FULL if there are too
 * many watches; gateway_traffic_leave must be called even then. */
ERR_CHECKED enum err gateway_traffic_follow(struct gateway_traffic *traffic);
void gateway_traffic_leave(struct gateway_traffic *traffic);

#endif
