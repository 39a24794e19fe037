/* Declarations shared by the files of the NATS frontend.
 *
 *   nats.c              start, reload and stop on all edge threads
 *   nats_edge.c         one edge thread: listeners, token and member changes, lame duck mode
 *   nats_conn.c         a connection's lifecycle, input and timer
 *   nats_handshake.c    INFO and CONNECT
 *   nats_ops.c          PUB, SUB, UNSUB, PING and message delivery
 *   nats_output.c       output buffers, slow consumers and backpressure on publishers
 *   nats_auth.c         authentication
 *   nats_credentials.c  bcrypt and nkeys
 *   nats_permissions.c  authorization
 *   nats_dependencies.c which streams a client uses, for the service map
 *   nats_websocket.c    WebSocket handshake and framing
 *   nats_monitor.c      the monitoring port
 *   nats_connz.c        collects rows for the monitoring port from all edge threads
 *   nats_system.c       the system account: its subjects, events and requests
 *
 * Connection states:
 *
 *   accept -> NEW -INFO-> OPEN -nats_conn_close-> LEAVING -all is sent-> CLOSING -> freed
 *                           +------------- nats_conn_abort --------------^
 *
 * Invariants:
 *   1. No part of a connection is freed inside a delivery or an operation. Its input and its
 *      subscriptions are freed when the loop reports it closed, or at the end of the loop turn.
 *   2. A connection with a writable output block is on the dirty list or has a send in progress.
 *   3. edge->memory is the sum of conn->memory, and at most the edge's share of the limit. */
#ifndef NATS_NATS_PRIV_H
#define NATS_NATS_PRIV_H

#include "broker/broker.h"
#include "conn/conn.h"
#include "loop/inflow.h"
#include "metrics/metrics.h"
#include "nats/nats.h"
#include "natsmsg/natsmsg.h"
#include "token_cache/token_cache_denials.h"
#include "token_cache/token_cache_dependencies.h"
#include "web/web.h"

#include <semaphore.h>

enum {
    NATS_ID_MAX = 32,
    NATS_NONCE_MAX = 17,
    NATS_BLOCK_SIZES = 3,
    NATS_ENDED_KEPT = 256, /* closed connections that an edge remembers */
    NATS_METRICS = 11,
    NATS_SYSTEM_FILTERS = 4,
    /* memory limit for all subscriptions of one edge thread */
    NATS_SUBS_BYTES_MAX = 256 * 1024 * 1024
};

/* Why a connection has ended. */
enum nats_close_reason {
    NATS_END_NONE,
    NATS_END_CLIENT,
    NATS_END_READ,
    NATS_END_WRITE,
    NATS_END_SHUTDOWN,
    NATS_END_PENDING,
    NATS_END_MEMORY,
    NATS_END_DEADLINE,
    NATS_END_INFLOW,
    NATS_END_STALE,
    NATS_END_CLIENTS,
    NATS_END_NO_LEADER,
    NATS_END_BUSY,
    NATS_END_TLS_NEEDED,
    NATS_END_TLS,
    NATS_END_HELLO_LATE,
    NATS_END_DENIED,
    NATS_END_REVOKED,
    NATS_END_EXPIRED,
    NATS_END_VERB,
    NATS_END_ARGUMENTS,
    NATS_END_LINE,
    NATS_END_PAYLOAD,
    NATS_END_PROTOCOL,
    NATS_END_HEADERS,
    NATS_END_RESPONDERS,
    NATS_END_WEBSOCKET,
    NATS_END_ORIGIN
};

/* The details of a connection that the monitoring port reports. */
struct nats_conn_stats {
    uint64_t cid;
    struct net_addr peer;
    clk_ms start_ms;
    clk_ms active_ms;
    clk_ms stop_ms;
    clk_ns rtt;
    uint64_t in_msgs;
    uint64_t in_bytes;
    uint64_t out_msgs;
    uint64_t out_bytes;
    uint64_t pending;
    uint64_t subs;
    enum nats_close_reason end;
    bool is_websocket;
    bool is_system;   /* belongs to the system account */
    struct buf texts; /* blobs: name, language, version; empty before CONNECT */
};

/* What a subscription is used for, judged by its first message that is not a heartbeat. */
enum nats_sub_push_classification {
    NATS_USE_UNKNOWN,
    NATS_USE_PUSH, /* receives the deliveries of a JetStream push consumer */
    NATS_USE_OTHER
};

struct nats_sub {
    struct broker_sub sub;
    uint64_t delivered;
    uint64_t max; /* unsubscribe after this many messages; 0 for no limit */
    /* permissions are checked per message: the client may see only some matching subjects */
    bool checks_each_message;
    enum nats_sub_push_classification use;
    uint32_t recorded_period; /* see nats_dependencies.c */
    uint32_t bytes;           /* memory charged for this subscription */
    struct map_node by_sid;
    struct list link;
    uint32_t sid_len;
    uint8_t sid[];
};

struct nats_output_block;
struct nats_bcrypt_request;
struct nats_bcrypt_verifier;
struct nats_websocket;

struct nats_conn_output_buffer {
    /* start of the free space in the last block; `at` and `end` are NULL if there is none */
    uint8_t *at;
    uint8_t *end;
    struct list blocks; /* blocks not yet passed to a send */
    size_t queued;      /* bytes in all blocks except the block that `at` points into */
    size_t memory;      /* bytes allocated for all blocks */
    uint32_t sending;   /* number of blocks being sent */
    clk_ns moved_at;    /* when the client last accepted data */
    struct loop_timer deadline;
    /* Publishers that are paused until this client has read more of its output. */
    struct broker_paused_publishers gate;
    size_t hold_above;
    clk_ns held_since;
    struct loop_timer hold;
};

/* A client's identity: a user from the configuration file, a token holder, or anonymous. */
struct nats_identity {
    bool is_admitted;   /* the client is admitted, so its operations are served */
    bool publishes_all; /* may publish anywhere, so no subject check is needed */
    bool has_secret;
    bool is_default_user; /* was assigned the default user because it sent no credentials */
    bool has_token;       /* `token` holds the ID of an existing token */
    uint8_t secret[ACCESS_HASH_BYTES];
    struct access_id token;
    clk_ms expires_ms;
    const struct nats_user *user;
    /* challenge for an nkey client to sign; "" if no user has an nkey */
    char nonce[NATS_NONCE_MAX];
    /* Reply subjects that the client is temporarily allowed to publish to. */
    struct map reply_grants;
    struct list reply_grants_by_age;
    /* The state for recording denials. */
    struct denial_memo denials;
    /* the default policy deny would not change what the client may do, or its rejection is
     * recorded */
    bool is_settled;
    uint64_t known_subject; /* hash of a subject that the client may publish to under that policy */
};

enum nats_conn_state {
    NATS_NEW, /* not yet known whether tokens are required */
    NATS_OPEN,
    NATS_LEAVING, /* remaining output is being sent; input is ignored */
    NATS_CLOSING
};

/* One client connection. The edge thread that accepted it owns it. */
struct nats_conn {
    struct nats_thread_state *edge;
    struct broker_client client;
    struct nats_conn_output_buffer out;
    enum nats_conn_state state;
    enum nats_tls_mode tls;           /* TLS mode of the port that accepted it */
    struct nats_websocket *websocket; /* NULL unless accepted on the WebSocket port */
    /* close reason from the WebSocket layer, applied once the earlier input is processed */
    enum nats_close_reason pending_close;
    bool is_over_limit; /* arrived when the connection limit was already reached */
    bool verbose;
    bool pedantic;
    bool has_headers;
    bool no_responders;
    bool accepts_info;
    bool has_pong; /* a PONG was sent; before the first PONG, clients cannot handle a second INFO */
    bool has_connected;
    bool owes_disconnect_event;
    bool is_waiting; /* its CONNECT is still being authenticated */
    /* INFO was sent before the tokens were known; only CONNECT and PING are served so far */
    bool is_early;
    bool may_start_tls; /* the first byte received decides whether TLS starts */
    bool is_stopped;    /* receiving is paused */
    bool has_ended;     /* the client has closed its sending side */
    bool is_shut;       /* the server has shut down its sending side */
    bool has_received;  /* data has arrived since the last PING interval */
    bool at_barrier; /* the first operation in `in` waits for deliveries (broker_wait_at_barrier) */
    uint32_t pings;  /* number of unanswered PINGs */
    struct nats_conn_stats stats;
    struct nats_identity identity;
    struct recent_uses stream_uses;
    struct nats_bcrypt_request *password; /* password waiting for a bcrypt check, or NULL */
    uint64_t info_version; /* value of edge->info_version when the last INFO was sent */
    struct token_cache_catch_up_wait wait;

    struct buf in; /* input received but not yet processed */
    /* total size of the first operation in `in`; 0 if its control line is incomplete */
    size_t need;
    struct inflow inflow;
    size_t memory; /* bytes of `in` and `out` counted in edge->memory */
    struct map subs_by_sid;
    struct list subs;
    struct nats_sub *pushed; /* received the latest delivery of a push consumer; may be NULL */

    struct list link;
    struct list dirty;
    struct loop_call resume;
    struct loop_timer timer;
    clk_ns connect_deadline; /* deadline for CONNECT; 0 if none is required */
    clk_ns ping_at;
    clk_ns pinged_at;
    struct conn net;
};

struct nats_metrics {
    struct metric_counter accepted;
    struct metric_counter refused;
    struct metric_counter slow;
    struct metric_counter denied;
    struct metric_counter in_msgs;
    struct metric_counter in_bytes;
    struct metric_counter out_msgs;
    struct metric_counter out_bytes;
    struct metric_gauge connections;
    struct metric_gauge subscriptions;
    struct metric_gauge memory;
};

/* The NATS frontend's listeners, connections and buffers on one edge thread. */
struct nats_thread_state {
    struct nats_frontend *nats;
    struct node_edge *node;
    struct loop *loop;
    struct broker *broker;
    const struct nats_limits *limits;
    struct natsmsg_limits parsing;
    struct nats_metrics metrics;
    const struct nats_users *users;         /* users from the configuration file, or NULL */
    clk_ms users_ms;                        /* when `users` was loaded */
    struct nats_bcrypt_verifier *passwords; /* bcrypt queue and cache; NULL until the first check */
    struct hash_seed seed;

    struct list conns;
    struct list dirty;
    size_t conn_count;
    size_t sub_count;
    size_t subs_bytes;
    size_t memory;
    size_t memory_max;
    struct pool blocks[NATS_BLOCK_SIZES];
    struct buf line;       /* scratch buffer for building a protocol line */
    struct buf subject;    /* the current message's subject with the JetStream domain removed */
    struct buf unmasked;   /* unmasked payload of the current WebSocket input */
    struct buf urls;       /* JSON array of the addresses of members that accept NATS clients */
    uint64_t info_version; /* incremented whenever the content of INFO changes */
    uint64_t generation; /* version of the token table that connections were last checked against */
    /* ring buffer of closed connections; NULL until the first closes */
    struct nats_conn_stats *ended;
    uint64_t ended_count;
    clk_ns logs_until; /* end of the one-second window in which `logs` counts log events */
    uint32_t logs;

    struct nats_listener {
        struct tcp_listener tcp;
        struct nats_thread_state *edge;
        bool is_websocket;
    } listeners[2];

    size_t listening;  /* number of open listeners */
    bool is_announced; /* this node is a connected member, and its client address is published */
    bool is_lame;
    bool is_empty; /* in lame duck mode with no clients left, and this has been reported */
    bool is_stopping;
    clk_ns lame_until;
    struct loop_timer lame;
    struct loop_hook hook;
    struct loop_call awake;
    struct loop_call refresh_urls;
    struct loop_timer refresh_urls_timer;
    struct loop_call end;
    struct node_watch members;
    struct node_listener events;
    struct metric_entry entries[NATS_METRICS];
    char label[16];
};

/* State of the monitoring port, which runs on the first edge thread. */
struct nats_monitor {
    struct web web;
    struct web_frontend frontend;
    bool is_open;
    uint32_t scans;
    clk_ns cpu_at; /* when cpu_used was sampled */
    clk_ns cpu_used;
    double cpu;
};

/* The responder to the system account's requests, which runs on the first edge thread. */
struct nats_system {
    struct broker_client client;

    struct nats_system_sub {
        struct broker_sub sub;
        struct nats_frontend *nats;
    } subs[NATS_SYSTEM_FILTERS];

    struct buf response;
    _Atomic uint64_t sequence; /* numbers this server's events and responses; any thread */
    _Atomic uint64_t clients;  /* connections of the system account; any thread */
};

/* The NATS frontend of a node: the state that its edge threads share. */
struct nats_frontend {
    struct node *node;
    struct nats_cfg cfg;
    struct nats_dependencies dependencies;
    struct nats_users *users;
    char id[NATS_ID_MAX];
    clk_ms start_ms;
    uint32_t count;
    _Atomic uint64_t last_cid;
    _Atomic uint64_t clients;
    _Atomic uint32_t draining; /* number of edge threads that have not finished draining */
    _Atomic uint32_t running;  /* number of edge threads that have not stopped */
    sem_t edge_done;
    bool is_announced; /* on all edge threads; used only by nats_open_deferred_listeners */
    enum err err;      /* result of startup */
    struct err_note note;
    void (*on_empty)(void *self);
    void *on_empty_self;
    void (*on_stopped)(void *self);
    void *on_stopped_self;
    struct nats_monitor monitor;
    struct nats_system system;
    struct nats_thread_state edges[NODE_EDGES_MAX];
};

/* ---- nats_edge.c ----------------------------------------------------------------------------- */

/* Starts the frontend on this edge thread and reports failure in nats->err and nats->note.
 * nats_edge_stop must be called later, even after a failure. */
void nats_edge_open(struct nats_thread_state *edge);
/* Opens the client listeners, and reports failure like nats_edge_open. */
void nats_edge_listen(struct nats_thread_state *edge);
/* Enters lame duck mode and disconnects this edge thread's clients within the given time. */
void nats_edge_drain(struct nats_thread_state *edge, clk_ns within);
void nats_edge_stop(struct nats_thread_state *edge);
/* Completes a drain or stop if nothing is left open. Call it after closing a connection, a listener
 * or anything else that they wait for. */
void nats_edge_finish_drain_if_empty(struct nats_thread_state *edge);
/* Marks the connection dirty, so that nats_conn_flush_at_turn_end runs for it at the end of the
 * loop turn. */
void nats_conn_mark_dirty(struct nats_conn *conn);

/* ---- nats_conn.c ----------------------------------------------------------------------------- */

void nats_conn_open(struct nats_thread_state *edge, int fd, bool is_websocket);
/* Closes the connection gracefully, after sending its pending output and the -ERR for `end`, if
 * that reason has one. */
void nats_conn_close(struct nats_conn *conn, enum nats_close_reason end);
/* Closes the connection immediately and discards its pending output. */
void nats_conn_abort(struct nats_conn *conn, enum nats_close_reason end);
/* Resumes processing the input of a paused connection, later in this loop turn. */
void nats_conn_resume(struct nats_conn *conn);
/* Rearms the connection's timer. Call it after `connect_deadline`, `ping_at` or
 * `identity.expires_ms` changes. */
void nats_conn_set_timer(struct nats_conn *conn);
/* Runs at the end of the loop turn: flushes the output and advances a graceful close. */
void nats_conn_flush_at_turn_end(struct nats_conn *conn);
/* Returns nats-server's text for the close reason. */
const char *nats_close_reason_text(enum nats_close_reason end);

/* ---- nats_handshake.c ------------------------------------------------------------------------ */

/* nats_write_server_info writes the JSON fields that INFO and /varz have in common. `conn` is NULL
 * for /varz. */
struct json_out;
void nats_write_server_info(const struct nats_thread_state *edge, const struct nats_conn *conn,
                            struct json_out *out);
void nats_send_info(struct nats_conn *conn);
/* Sends a new INFO if its content has changed and the client accepts INFO updates. */
void nats_send_info_if_changed(struct nats_conn *conn);
/* Handles CONNECT. Afterwards conn->is_waiting is true if the next operation has to wait. */
void nats_handle_connect(struct nats_conn *conn, struct bytes json);

/* ---- nats_ops.c ------------------------------------------------------------------------------ */

/* Executes the complete operations at the start of `input`, until the connection has to wait
 * (`*ret_waits`) or is no longer open. Returns the number of bytes consumed and sets conn->need. */
size_t nats_execute_operations(struct nats_conn *conn, struct bytes input, bool *ret_waits);
void nats_sub_free(struct nats_conn *conn, struct nats_sub *sub);
void nats_unsubscribe_all(struct nats_conn *conn);
/* Sends the -ERR for a denied subscription, in nats-server's wording. */
void nats_reject_subscription(struct nats_conn *conn, struct bytes filter, struct bytes queue,
                              struct bytes sid);

/* ---- nats_output.c --------------------------------------------------------------------------- */

void nats_output_init_edge(struct nats_thread_state *edge);
void nats_output_init_conn(struct nats_conn *conn);
uint8_t *nats_output_grow(struct nats_conn *conn, size_t len);

/* Returns space for `len` bytes of output. The caller advances out.at past what it writes. Returns
 * NULL if the connection is not open, possibly because this call exceeded a limit. */
static inline uint8_t *nats_output_reserve(struct nats_conn *conn, size_t len)
{
    struct nats_conn_output_buffer *out = &conn->out;
    return (uintptr_t)out->end - (uintptr_t)out->at >= len ? out->at : nats_output_grow(conn, len);
}

void nats_send(struct nats_conn *conn, struct bytes text);
/* Queues raw bytes on a WebSocket connection, between two data frames. */
void nats_send_without_ws_framing(struct nats_conn *conn, struct bytes text);
void nats_send_error(struct nats_conn *conn, struct bytes text);
size_t nats_output_pending_bytes(const struct nats_conn *conn);
/* Stops further output and resumes the publishers that this connection paused. If `drop` is true,
 * pending output is discarded. */
void nats_output_stop(struct nats_conn *conn, bool drop);
void nats_output_flush(struct nats_conn *conn);
/* Recomputes conn->memory, including `more` bytes that are about to be allocated. While the edge
 * thread is over its memory limit, the connection that uses the most is closed. Returns false if
 * `conn` itself is closed. */
bool nats_charge_memory_and_evict(struct nats_conn *conn, size_t more);

/* ---- nats_auth.c --------------------------------------------------------------------------- */

/* The credentials from a CONNECT. All fields are borrowed. */
struct nats_credentials {
    struct bytes user;
    struct bytes password;
    struct bytes token;
    struct bytes key;
    struct bytes signature;
};

/* True if clients outside the system account must authenticate. */
bool nats_requires_auth(const struct nats_thread_state *edge);
/* Call before sending INFO. Admits the client if it needs no CONNECT, and otherwise sets the
 * deadline conn->connect_deadline. */
void nats_auth_begin(struct nats_conn *conn);
/* Authenticates a client that was sent INFO before the tokens were known, now that they are. */
void nats_auth_on_tokens_loaded(struct nats_conn *conn);
/* Authenticates the client. The result is passed to nats_login_accept_or_deny, immediately or
 * later. */
void nats_login(struct nats_conn *conn, const struct nats_credentials *credentials);
void nats_login_accept_or_deny(struct nats_conn *conn, bool is_admitted);
/* Reauthorizes the connection after tokens or users have changed, or its token has expired. */
void nats_reauthorize(struct nats_conn *conn);
void nats_auth_free_conn_state(struct nats_conn *conn);
/* Returns the user's name or the token's ID, valid until the end of the loop turn. */
struct bytes nats_user_or_token_name(const struct nats_conn *conn);
/* Returns the client's token. Returns NULL if authentication is off, if the client is a user from
 * the configuration file, or if the token has just been removed. */
const struct access_holder *nats_conn_acl_token(const struct nats_conn *conn);

/* ---- nats_credentials.c ---------------------------------------------------------------------- */

/* True if `secret` has the form of a bcrypt hash. */
bool nats_is_bcrypt_hash(struct bytes secret);
/* Compares two secrets in constant time, so that timing does not reveal where they differ. */
bool nats_is_same_secret(struct bytes known, struct bytes given);
/* Checks `password` against the bcrypt hash of `conn->identity.user`. The result is passed to
 * nats_login_accept_or_deny, immediately or later. */
void nats_verify_bcrypt_password(struct nats_conn *conn, struct bytes password);
void nats_bcrypt_request_free(struct nats_conn *conn);
/* Frees the edge thread's bcrypt state. Call it when no connections are left. */
void nats_bcrypt_verifier_free(struct nats_thread_state *edge);
/* True if `signature` is a valid signature of `nonce` by the nkey `key`. The signature may use the
 * standard or the URL-safe base64 alphabet. */
bool nats_verify_nkey_signature(struct bytes key, struct bytes nonce, struct bytes signature);

/* ---- nats_permissions.c ---------------------------------------------------------------------- */

enum nats_subscribe_access_extent {
    NATS_ACCESS_NONE,
    NATS_ACCESS_SOME,
    NATS_ACCESS_ALL
};

bool nats_may_publish_to_all_subjects(const struct nats_conn *conn);
/* True if the client may publish to `subject`. If a temporary reply permission allows it, the call
 * uses up one permitted reply. */
bool nats_may_publish(struct nats_conn *conn, struct bytes subject);
/* False if the client is a deployed service that may not both publish and subscribe to all of
 * `filter`. As in nats-server, other clients can point a stream at any subject. */
bool nats_may_claim(const struct nats_conn *conn, struct bytes filter);
/* True if the client has come through the HTTP API's relay, or its address is unknown. */
bool nats_conn_is_relayed(const struct nats_conn *conn);
/* Records a permitted publish to the JetStream API if it is administrative (audit.h). */
void nats_audit_api_request(struct nats_conn *conn, struct bytes subject);
/* Records an allowed operation if the default policy deny would reject it. `level` is ACCESS_WRITE
 * for a publish, ACCESS_READ for a subscription, and ACCESS_NONE for the connection itself. */
void nats_predict_denial(struct nats_conn *conn, enum access_level level, struct bytes subject);
/* Records a denied operation, and appends to its error message what a deployed service lacks. */
void nats_record_denial(struct nats_conn *conn, enum access_level level, struct bytes subject,
                        struct writer *message);
enum nats_subscribe_access_extent nats_may_subscribe(const struct nats_conn *conn,
                                                     struct bytes filter, struct bytes queue);
/* Temporarily allows the client to publish to `reply`, the reply subject of a message that it is
 * receiving. */
void nats_grant_reply_permission(struct nats_conn *conn, struct bytes reply);
void nats_clear_reply_grants(struct nats_conn *conn);

/* ---- nats_dependencies.c --------------------------------------------------------------------- */

/* The `on_stream_use` of a connection's broker client. */
void nats_on_stream_use(struct broker_client *client, uint64_t id, struct bytes stream,
                        bool is_consumer);
/* `ack_tokens` is the delivery's reply subject after "$JS.ACK.", which begins with the stream. */
void nats_on_push_delivery(struct nats_conn *conn, struct nats_sub *sub, struct bytes ack_tokens);

/* ---- nats_monitor.c, nats_connz.c ------------------------------------------------------------ */

ERR_CHECKED enum err nats_monitor_open(struct nats_frontend *nats, struct err_note *note);
void nats_monitor_close(struct nats_frontend *nats);
void nats_handle_connz(const struct web_ask *request);
void nats_handle_subsz(const struct web_ask *request);
/* These two functions serve the same reports to a request from a NATS client. `options` is the
 * request's body. Unless `account` is empty, only that account's connections are reported. */
struct json_t;
void nats_report_connz(struct nats_frontend *nats, const struct json_t *options,
                       struct bytes account, struct bytes reply);
void nats_report_subsz(struct nats_frontend *nats, const struct json_t *options,
                       struct bytes reply);
/* These functions write the JSON fields of a report. Call them on the first edge thread. */
void nats_write_varz(struct nats_frontend *nats, struct json_out *out);
void nats_write_routez(struct nats_frontend *nats, struct json_out *out);
void nats_write_healthz(struct nats_frontend *nats, struct json_out *out);
void nats_write_statsz(struct nats_frontend *nats, struct json_out *out);
void nats_write_account_statz(struct nats_frontend *nats, struct json_out *out);
/* Opens the JSON object of a monitoring response and writes the fields common to all responses. */
void nats_monitor_response_begin(const struct web_ask *request, struct json_out *ret_out);
/* These two functions write JSON fields in nats-server's formats: a timestamp, and a duration such
 * as "1d2h3m4s". */
void nats_write_time_field(struct json_out *out, const char *key, clk_ms time_ms);
void nats_write_duration_field(struct json_out *out, const char *key, clk_ms from_ms, clk_ms to_ms);

/* ---- nats_system.c --------------------------------------------------------------------------- */

/* Start and stop the responder, on the first edge thread. */
void nats_system_open(struct nats_frontend *nats);
void nats_system_close(struct nats_frontend *nats);
const char *nats_account_name(const struct nats_frontend *nats, bool is_system);
/* Returns the subject or filter as the broker knows it for the system account. The result is in
 * `dest`. An empty `subject` stays empty. The result is also empty if it would be too long. */
struct bytes nats_system_subject(struct bytes subject, uint8_t dest[BROKER_SUBJECT_MAX]);
/* Publishes a message of a client of the system account. Returns false for "no responders". */
bool nats_system_publish(struct nats_conn *conn, const struct broker_msg *msg);
/* Serves the message if it is one of the requests that every account may send. */
bool nats_serve_account_request(struct nats_conn *conn, const struct broker_msg *msg);
/* Publish the events of a client that has logged in, and of its end. They do nothing if that event
 * is not due. Do not call them inside a delivery. */
void nats_publish_connect_event(struct nats_conn *conn);
void nats_publish_disconnect_event(struct nats_conn *conn);
/* nats_report_begin opens a response and its object "data". nats_report_end closes both and sends
 * the response. Call them on the first edge thread, with no other response between them. */
void nats_report_begin(struct nats_frontend *nats, struct json_out *ret_out);
void nats_report_end(struct nats_frontend *nats, struct json_out *out, struct bytes reply);
void nats_report_error(struct nats_frontend *nats, struct bytes reply, unsigned code,
                       const char *description);

#endif
