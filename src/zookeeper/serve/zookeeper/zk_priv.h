/* Declares the types and functions that the files of the ZooKeeper frontend share.
 *
 *   zookeeper.c              state shared by all edge threads
 *   zk_edge.c                one edge thread
 *   zk_conn.c                connection input and output
 *   zk_hello.c               the handshake that gives a connection its session
 *   zk_session.c             session leases
 *   zk_request.c             request dispatch and ordering
 *   zk_read.c, zk_write.c, zk_multi.c, zk_rewatch.c   request handlers
 *   zk_watch.c               watches and their events
 *   zk_auth.c, zk_sasl.c     authentication
 *   zk_access.c              access control with tokens
 *   zk_discovery.c           the rules for /services and /dubbo
 *   zk_config_release.c      releases of shared configuration
 *   zk_words.c               four-letter words
 *   zk_commands.c            admin commands over HTTP
 *   zk_facts.c, zk_tour.c    the data that four-letter words and admin commands report
 *   zk_limit.c               logs the limits that clients exceed
 *   zk_metrics.c             metrics
 *   zk_web.c                 the znode tree over HTTP
 *
 * Connection states:
 *
 *   ZK_HELLO --first frame--> ZK_OPENING --session made--> ZK_SERVING --close request--> ZK_ENDING
 *      |                          |                            |                          |
 *      +--four-letter word: ZK_ENDING                          |     (response sent; the client
 *      +--------------------------+----------------------------+------ may close first) --+
 *                                                                                 ZK_CLOSING
 *
 * Ordering per connection (what ZooKeeper guarantees per session):
 *   1. Writes are proposed as they arrive, and get their responses in the same order when this node
 *      applies them. No write is dropped while a later write succeeds: writes have no deadline, and
 *      they wait in the frontend when the node might lack capacity.
 *   2. Any other request waits until all earlier writes have their responses, and later requests
 *      wait behind it. It is served from a snapshot that includes those writes.
 *   3. A watch event is written when the change feed reports the change: before the response to the
 *      write that caused it, and before any read that shows it.
 *
 * A connection is never closed inside a callback of the node: zk_conn_fail marks it, and the loop
 * closes it later. */
#ifndef ZOOKEEPER_ZK_PRIV_H
#define ZOOKEEPER_ZK_PRIV_H

#include "access/access_table.h"
#include "conn/conn.h"
#include "jute/jute_request.h"
#include "jute/jute_write.h"
#include "loop/inflow.h"
#include "map/map.h"
#include "mem/mem.h"
#include "metrics/metrics.h"
#include "node/node.h"
#include "sessions/sessions.h"
#include "sessions/sessions_keep.h"
#include "setting/setting.h"
#include "token_cache/token_cache_denials.h"
#include "tree/tree.h"
#include "watch/watch.h"
#include "web/web.h"
#include "zookeeper/zookeeper.h"

enum {
    ZK_TICKS_MIN = 2, /* bounds of a session's timeout, in ticks */
    ZK_TICKS_MAX = 20,
    /* Maximum size of the first frame, in bytes. A connect request has 45 bytes, and the low limit
     * keeps clients cheap until they have sent it. */
    ZK_HELLO_MAX = 1024,
    ZK_IN_STOP = 64 * 1024, /* bytes of waiting requests at which receiving pauses */
    /* Input buffer limit. It is never reached: the buffer holds one frame plus what the loop had
     * already received. */
    ZK_IN_MAX = 4 * 1024 * 1024,
    ZK_UNSENT_MAX = 256 * 1024,     /* unsent response bytes above which further requests wait */
    ZK_OUT_MAX = 128 * 1024 * 1024, /* output buffer limit, for one response or for unread events */
    ZK_EVENTS_MAX = 8 * 1024 * 1024, /* unsent bytes at which another event closes the connection */
    ZK_PENDING_MAX = 1000,           /* writes in progress per connection */
    /* Bytes of writes in progress on all edge threads: a quarter of the engine's limit. */
    ZK_UNDER_WAY_MAX = 8388608,
    ZK_WRITE_COST = 512, /* bytes of overhead counted for each write, besides its command */
    ZK_WATCHES_MAX = 8 * 1000 * 1000, /* watches per edge thread; requests for more are rejected */
    ZK_PATHS_MAX = 1 << 30,           /* total bytes of watched paths per edge thread */
    /* Watch limits per connection, chosen so that all connections allowed from one address cannot
     * exhaust an edge thread's limits. */
    /* Limit (count): The watches of one ZooKeeper connection. Their paths can have 16 MiB
     * together. */
    ZK_CONN_WATCHES_MAX = 128 * 1024,
    ZK_CONN_PATHS_MAX = 16 * 1024 * 1024,
    /* Without this limit, a small request could ask for a response of any size. */
    /* Limit (bytes): The results in a multiRead response, not counting the last result. */
    ZK_MULTI_READ_MAX = 16 * 1024 * 1024,
    ZK_OUTS_CACHED = 64,
    ZK_OUT_KEEP = 64 * 1024,
    ZK_CACHED_MAX = 1024 /* small objects kept for reuse, of each kind */
};

#define ZK_LINGER CLK_S(2)  /* time for the client to close first, after the last response */
#define ZK_RETRY  CLK_MS(5) /* retry delay when the node had no capacity */

enum zk_conn_state {
    ZK_HELLO,
    ZK_OPENING,
    ZK_SERVING,
    ZK_ENDING,
    ZK_CLOSING
};

/* The outcome of an attempt to handle a request. */
enum zk_step {
    ZK_DONE,
    ZK_NEEDS_SNAPSHOT, /* call again with a snapshot */
    ZK_WAITS,          /* call again after zk_conn_wake */
};

/* A batch of responses that is sent in one write. */
struct zk_out {
    struct list link; /* in edge->free_outs */
    struct zk_conn *conn;
    struct tcp_send_req req;
    struct iovec iov;
    struct buf bytes;
};

/* The identities that a client has authenticated as, besides its IP address. */
struct zk_ids {
    uint32_t count;
    struct buf texts; /* scheme and ID of each identity, as blobs */
    bool has_token;
    /* hash of the presented credential, which may be an ACL token */
    uint8_t token[ACCESS_HASH_BYTES];
};

/* A client connection, owned by the edge thread `edge`. The top of this file shows its states. */
struct zk_conn {
    struct conn net;
    struct list link;  /* in edge->conns */
    struct list dirty; /* in edge->dirty while there are responses to send */
    struct zk_edge *edge;
    enum zk_conn_state state;
    bool failed;         /* will be closed by the loop */
    bool closes;         /* the client has closed its session; no more requests are accepted */
    bool peer_ended;     /* the client has finished sending */
    bool named;          /* the names in the client's TLS certificate, if any, have been read */
    bool read_only;      /* read-only session, opened while the node could not reach the cluster */
    bool waits;          /* the next request cannot be processed yet */
    bool recv_stopped;   /* receiving is paused because too much input is waiting */
    bool reading_on;     /* `reading` is in progress */
    struct list starved; /* in edge->starved */
    struct buf in;       /* received request bytes that are not yet processed */
    struct inflow inflow;
    struct zk_out *out;
    struct zk_out *sending;
    struct loop_call work;
    struct loop_timer timer; /* timeout for the states ZK_HELLO and ZK_ENDING */
    struct list writes;      /* struct zk_write, oldest first */
    uint32_t write_count;
    struct watcher watcher;
    struct zk_hello *hello;
    struct map_node by_session; /* in edge->sessions while `session` is not 0 */
    uint64_t session;     /* 0 before the handshake, and after the session has ended or moved */
    uint64_t epoch;       /* the session's epoch when this connection attached to it */
    struct zk_ids *ids;   /* authenticated identities; NULL if there are none */
    struct zk_sasl *sasl; /* NULL unless a SASL challenge is pending */
    struct zk_tour *tour; /* NULL unless a report is being collected from the edge threads */
    struct node_reading reading; /* a linearizable read, for example for `sync` */
    /* Request bytes that had arrived when `reading` began. Its snapshot is recent enough only for
     * these requests. */
    size_t asked;
    int32_t reading_xid;
    struct buf sync_path;
    uint64_t told_zxid; /* the highest zxid sent to this client */
    uint64_t received;  /* requests since the statistics were last reset */
    uint64_t sent;      /* responses and events since the statistics were last reset */
    char ip[NET_IP_TEXT_MAX];
    struct denial_memo denials;
    struct token_cache_catch_up_wait services; /* see zk_awaits_services */
    bool has_awaited_services;
};

/* A write request in progress. */
struct zk_write {
    struct node_proposal proposal;
    struct list link; /* in conn->writes */
    struct zk_conn *conn;
    int32_t xid;
    int32_t op;
    uint32_t cost;     /* bytes counted toward ZK_UNDER_WAY_MAX */
    uint32_t parts;    /* number of operations, for a multi */
    uint32_t odd_part; /* see zk_parts.odd */
    bool has_long_path;
    clk_ns since;
};

struct zk_metrics {
    struct metric_counter accepted;
    struct metric_counter refused;
    struct metric_counter reads;
    struct metric_counter writes;
    struct metric_counter events;
    struct metric_counter received; /* packets */
    struct metric_counter sent;
    struct metric_counter expired;
    struct metric_gauge connections;
    struct metric_gauge sessions;
    struct metric_gauge watches;
    struct metric_hist write_us;
    struct metric_entry *entries;
    char label[24];
};

/* ZooKeeper's HTTP admin commands, mounted on one struct web. */
struct zk_commands {
    struct web_frontend frontend;
    struct zk_edge *edge;
};

/* The limits whose violations are logged, because ZooKeeper's error codes cannot name them. */
enum zk_limit_kind {
    ZK_LIMIT_REQUEST,
    ZK_LIMIT_PATH,
    ZK_LIMIT_ACL,
    ZK_LIMIT_ACL_BYTES,
    ZK_LIMIT_ACL_IDENTITY,
    ZK_LIMIT_CHANGE,
    ZK_LIMIT_QUOTA_DEPTH,
    ZK_LIMIT_IDENTITIES,
    ZK_LIMIT_WATCHES,
    ZK_LIMIT_MULTI_READ,
    ZK_LIMITS
};

/* A copy of the settings zookeeper.instances and zookeeper.providers. */
struct zk_discovery_roots {
    size_t instances_len;
    size_t providers_len;
    uint8_t instances[SETTING_VALUE_MAX];
    uint8_t providers[SETTING_VALUE_MAX];
};

/* The frontend's state on one edge thread: its listeners, connections, session leases and
 * watches. */
struct zk_edge {
    struct zk_discovery_roots roots;     /* current while `checked` is set */
    clk_ns limit_quiet_until[ZK_LIMITS]; /* no violation of the limit is logged before this time */
    struct zookeeper *zookeeper;
    struct node_edge *node;
    struct loop *loop;
    const struct zookeeper_limits *limits;
    const char *super_digest; /* digest of the super user; NULL if there is no super user */
    struct bytes users;       /* the SASL users; empty if there are none */
    uint32_t number;
    enum err err; /* result of zk_edge_open */
    struct err_note note;

    struct tcp_listener listener;
    struct tcp_listener secure;
    uint32_t listening; /* how many of `listener` and `secure` are open */
    bool stopping;
    bool checked;     /* settings and sessions were rechecked after the last missed changes */
    bool fresh_reads; /* reads are linearizable */
    bool alone;       /* this node cannot reach the cluster; only read-only clients are served */
    bool probing;     /* `probe` is in progress, and started at `probe_at` */
    clk_ns probe_at;
    clk_ns contact; /* when the last successful probe of the cluster was started */
    struct node_reading probe;
    uint32_t tours;
    struct list conns;
    uint32_t conn_count;
    uint64_t under_way; /* total `cost` of the writes in progress */
    struct list dirty;
    struct list starved; /* struct zk_conn that must retry because the node had no capacity */
    struct loop_timer retry;
    struct zk_commands commands; /* admin commands on the node's HTTP port */
    struct zk_port *port;        /* dedicated port for admin commands; NULL if there is none */
    struct loop_hook hook;       /* sends the responses at the end of each loop iteration */
    struct loop_call end;

    /* session leases of clients that are, or were last, connected here */
    struct sessions_keep keep;
    struct list hellos;  /* struct zk_hello whose session is being created */
    struct map sessions; /* struct zk_conn by session */
    struct watches watches;
    struct hash_seed seed;
    struct node_watch nodes_feed;
    struct node_watch releases_feed;
    struct node_watch sessions_feed;
    struct node_watch setting_feed;
    struct node_listener listener_node;
    struct loop_call recheck; /* rereads settings and sessions after changes were missed */
    struct loop_timer pulse;  /* periodically checks that the cluster is reachable */

    /* The log index and zxid of the newest snapshot seen. Their difference converts log indexes to
     * zxids until the next snapshot is read. */
    uint64_t seen_index;
    uint64_t seen_zxid;

    struct pool conn_pool;
    struct pool write_pool;
    struct list free_outs;
    uint32_t free_out_count;
    struct buf command;
    struct buf acl;
    struct zk_metrics metrics;
};

/* ---- zookeeper.c ----------------------------------------------------------------------------- */

/* Counts a new connection from `ip`, and returns false if it would exceed a connection limit. After
 * a true result, call zk_admit_leave when the connection ends. */
bool zk_admit(struct zookeeper *zookeeper, const char *ip);
void zk_admit_leave(struct zookeeper *zookeeper, const char *ip);
void zk_edge_ended(struct zookeeper *zookeeper);

/* Returns the state of the edge thread with this number, or NULL if the number is out of range. */
struct zk_edge *zk_edge_at(struct zookeeper *zookeeper, uint32_t number);

/* Statistics summed over all edge threads. */
struct zk_totals {
    uint64_t connections;
    uint64_t watches;
    uint64_t outstanding;
    /* The following fields count from the start or from the last reset. */
    uint64_t received;
    uint64_t sent;
    uint64_t writes;
    uint64_t write_us;
    uint64_t write_us_max;
};

struct zk_totals zk_totals(struct zookeeper *zookeeper);
/* Resets the counters that zk_totals reports. The exported metrics are not reset. */
void zk_totals_reset(struct zookeeper *zookeeper);
const struct zookeeper_cfg *zk_config(const struct zookeeper *zookeeper);

/* ---- zk_edge.c ------------------------------------------------------------------------------- */

/* Starts the frontend on one edge thread; call on that thread. The result is stored in
 * `edge->err`. */
void zk_edge_open(struct zk_edge *edge, const struct zookeeper_cfg *cfg);
void zk_edge_close(struct zk_edge *edge);
void zk_edge_free(struct zk_edge *edge);
void zk_edge_check_end(struct zk_edge *edge);
/* Gets the zxid of the state that `snapshot` shows. */
ERR_CHECKED enum err zk_snapshot_zxid(struct zk_edge *edge, const struct node_snapshot *snapshot,
                                      uint64_t *ret_zxid);
/* Returns the zxid of the log entry at `index`, using the offset between index and zxid of the last
 * snapshot seen. */
uint64_t zk_entry_zxid(const struct zk_edge *edge, uint64_t index);

/* ---- zk_conn.c ------------------------------------------------------------------------------- */

void zk_conn_open(struct zk_edge *edge, int fd, struct tls_context *tls);

/* Closes the connection immediately. Must not be called inside a callback of the node. */
void zk_conn_close(struct zk_conn *conn);
/* Marks the connection as failed, so that the loop closes it soon. */
void zk_conn_fail(struct zk_conn *conn);
/* Closes the connection after its pending output has been sent. */
void zk_conn_end(struct zk_conn *conn);
/* Schedules the connection's waiting requests for processing. */
void zk_conn_wake(struct zk_conn *conn);
/* Schedules the connection for a retry after a short delay, because the node had no capacity. */
void zk_conn_starve(struct zk_conn *conn);
/* Returns the buffer to which responses are appended. It is sent at the end of the loop
 * iteration. */
struct buf *zk_conn_out(struct zk_conn *conn);
size_t zk_conn_unsent(const struct zk_conn *conn);
void zk_conn_flush(struct zk_conn *conn);

/* ---- zk_hello.c ------------------------------------------------------------------------------ */

void zk_hello_frame(struct zk_conn *conn, struct bytes frame);
/* Sends the connect response once the client's session is visible on this node. */
void zk_hello_finish(struct zk_conn *conn);
/* Detaches the handshake state from a connection that is closing or has completed its handshake. */
void zk_hello_leave(struct zk_conn *conn);
/* Cancels the handshakes whose sessions are still being created. Called when the frontend stops. */
void zk_hellos_drop(struct zk_edge *edge);

/* ---- zk_session.c ---------------------------------------------------------------------------- */

/* Makes this edge thread responsible for the session's lease, and attaches the session to `conn`
 * unless that is NULL. */
void zk_session_hold(struct zk_edge *edge, const struct session *session, struct zk_conn *conn);
void zk_session_heard(struct zk_conn *conn);
/* Detaches the session from the connection. The client can reconnect until the session times
 * out. */
void zk_session_leave(struct zk_conn *conn);
void zk_session_changed(struct zk_edge *edge, const struct apply_change *change);
/* Closes the connections whose sessions have ended or moved according to the session table. */
void zk_sessions_check(struct zk_edge *edge, struct table_txn *txn);
/* Called when a session's lease expires. Closes the session's connection, and always returns true
 * so that the session ends. */
bool zk_session_due(struct sessions_keep *keep, uint64_t session);

/* ---- zk_request.c ---------------------------------------------------------------------------- */

/* Handles one request frame. Unless the result is ZK_DONE, the caller passes the same frame again
 * later. */
enum zk_step zk_request(struct zk_conn *conn, struct bytes frame,
                        const struct node_snapshot *snapshot);

/* A response that is being written. */
struct zk_reply {
    struct zk_conn *conn;
    struct writer w;
    int32_t xid;
    uint64_t zxid;
    size_t frame;
};

/* Begins a success response. zk_reply_error turns it into an error response and discards its
 * record. */
struct zk_reply zk_reply_begin(struct zk_conn *conn, int32_t xid, uint64_t zxid);
void zk_reply_error(struct zk_reply *reply, enum jute_error error);
void zk_reply_end(struct zk_reply *reply);

/* ---- zk_read.c ------------------------------------------------------------------------------- */

struct zk_read {
    struct zk_conn *conn;
    const struct jute_request *request;
    struct table_txn *txn;
    struct tree_client client;
};

/* Runs a read request and writes its response record. Returns the error code for the client; after
 * an error, the written bytes must be discarded. */
enum jute_error zk_read(struct zk_read *read, struct writer *w);
/* Returns the form of an ACL identity to show to a client. Password hashes are hidden unless `all`
 * is true, which means that the client may change the ACL. */
struct bytes zk_shown_id(const struct tree_id *id, bool all);
void zk_write_stat(struct writer *w, const struct tree_stat *stat);
/* Maps a storage error to a ZooKeeper error code. A missing or overlong path gives JUTE_NO_NODE;
 * any other error also closes the connection. */
enum jute_error zk_read_error(struct zk_conn *conn, enum err err);

/* ---- zk_write.c ------------------------------------------------------------------------------ */

/* Proposes a write request to the cluster. Returns ZK_WAITS if the request must be tried again
 * later. */
enum zk_step zk_write(struct zk_conn *conn, int32_t xid, const struct jute_request *request);
enum zk_step zk_close_session(struct zk_conn *conn, int32_t xid);
void zk_writes_drop(struct zk_conn *conn);
/* Returns whether `op` is a write operation, which zk_write handles. */
bool zk_is_write(int32_t op);
/* Converts a write request to an operation on the znode tree. The result's slices point into the
 * request and into `edge->acl`. */
struct tree_op zk_tree_op(struct zk_edge *edge, const struct jute_request *request);
enum jute_error zk_refusal(enum tree_refusal why);

/* ---- zk_multi.c ------------------------------------------------------------------------------ */

struct zk_parts {
    uint32_t count;
    /* Index of the first create operation that has a TTL mode but a record type without a TTL
     * field, or UINT32_MAX if there is none. If this operation is the one that fails, the whole
     * multi is reported as malformed. */
    uint32_t odd;
    bool has_long_path; /* an operation exceeds TREE_PATH_MAX */
};

/* Adds the operations of a multi request to `change`. */
enum jute_error zk_multi_add(struct zk_conn *conn, struct bytes multi,
                             struct tree_change_writer *change, struct zk_parts *ret_parts);
void zk_multi_done(struct writer *w, struct bytes reply);
void zk_multi_refused(struct writer *w, uint32_t parts, uint32_t part, enum jute_error error);
enum jute_error zk_multi_read(struct zk_read *read, struct writer *w);

/* ---- zk_discovery.c -------------------------------------------------------------------------- */

ERR_CHECKED enum err zk_discovery_roots_read(struct table_txn *txn,
                                             struct zk_discovery_roots *ret_roots);
/* Returns whether the token `who` replaces the ACL of the znode at `path`. `who` may be NULL. */
bool zk_discovery_token_decides(const struct zk_discovery_roots *roots,
                                const struct access_holder *who, struct bytes path);
/* True if the path belongs to a service that an isolated client may not discover. No `znode` entry
 * of its needs overrides this. */
bool zk_discovery_is_hidden(const struct zk_discovery_roots *roots, const struct access_holder *who,
                            struct bytes path);
/* These functions return whether the token's permissions for services allow the client to see a
 * znode's name and events, to make a read request, or to make a change. */
bool zk_discovery_may_see(const struct zk_discovery_roots *roots, const struct access_holder *who,
                          struct bytes path);
bool zk_discovery_may_read(const struct zk_discovery_roots *roots, const struct access_holder *who,
                           struct table_txn *txn, const struct jute_request *request);
bool zk_discovery_may_write(const struct zk_discovery_roots *roots, const struct access_holder *who,
                            struct table_txn *txn, const struct tree_op *op);
/* Notes the read if it is the lookup of a service that has no znodes. */
void zk_discovery_note_lookup(const struct zk_read *read);
/* Returns the permission that `who` lacks for a denied access to `path`: one for a service if that
 * is what the znode needs. Its name is borrowed from `path` or from `text`, an empty buffer. */
struct access_rule zk_discovery_missing_permission(const struct zk_discovery_roots *roots,
                                                   const struct access_holder *who,
                                                   struct bytes path, enum access_level level,
                                                   struct buf *text);

/* ---- zk_auth.c ------------------------------------------------------------------------------- */

enum {
    /* Limit (count): The identities of a ZooKeeper client, including its address. */
    ZK_IDS_MAX = 32
};

/* Logs that the client has exceeded a limit. Defined in zk_limit.c. */
void zk_log_limit(struct zk_conn *conn, enum zk_limit_kind limit);

/* Logs the limit that a write exceeds, if there is any. `acl` is the request's encoded ACL. */
void zk_log_write_limits(struct zk_conn *conn, const struct jute_request *request,
                         struct bytes acl);

/* These functions return whether the client's ACL token permits the request.
 * While ACLs are disabled, they limit only isolated services. Defined in zk_access.c. */
bool zk_may_write(struct zk_conn *conn, const struct jute_request *request);
/* Returns JUTE_OK, or the error with which to respond. */
enum jute_error zk_authorize_read(const struct zk_read *read);
/* Records an idle client without a token as one that the default policy deny would lock out. */
void zk_note_idle_client(struct zk_conn *conn);
/* Applies to the name of a znode and to its events, but not to its data. */
bool zk_may_see(const struct zk_conn *conn, struct bytes path);
/* Like zk_may_see, for a watch that a client sets again. Records a denial. */
bool zk_may_rewatch(struct zk_conn *conn, struct bytes path);
/* Returns whether the read lists the root of instances without a `znode` rule for it. The list then
 * has only the names for which zk_may_see_service is true. */
bool zk_lists_only_own_services(const struct zk_read *read);
bool zk_may_see_service(const struct zk_conn *conn, struct bytes name);
/* Returns whether the ACL of the znode at `path` is ignored for this client. */
bool zk_token_decides(const struct zk_conn *conn, struct bytes path);
/* Like zk_client, but with all permissions if the token decides on every path of the write. */
struct tree_client zk_writing_client(const struct zk_conn *conn, const struct jute_request *request,
                                     struct tree_id *ids);
/* Returns the principal to record for the client's writes: its token's ID, or "anonymous". Valid
 * until the end of the loop iteration. */
struct bytes zk_principal(const struct zk_conn *conn);

/* Like tree_get, but returns the data of a shared configuration release if one applies to this
 * client. */
ERR_CHECKED enum err zk_node_get(const struct zk_read *read, struct bytes path,
                                 struct tree_node *ret_node);
/* Handles a change in TABLE_RELEASES by firing the watches of the clients that the configuration
 * release affects. */
void zk_release_changed(struct node_watch *watch, const struct apply_change *change);
/* These functions record a password, or a name from a client certificate, as the client's possible
 * ACL token. Call after zk_ids_add. */
void zk_token_shown(struct zk_conn *conn, struct bytes secret);
void zk_token_named(struct zk_conn *conn, struct bytes name);
/* True if the handshake must wait, because the client may be a deployed instance that this node has
 * not recognized yet. The connection is woken afterwards. */
bool zk_awaits_services(struct zk_conn *conn);

/* Returns the client's session and identities. The identities are stored in `ids`, which must have
 * ZK_IDS_MAX elements. */
struct tree_client zk_client(const struct zk_conn *conn, struct tree_id *ids);
/* Appends to `to` the digest identity for the credentials "user:password" in `proof`. Returns
 * ERR_FULL if the user name is too long. */
ERR_CHECKED enum err zk_digest_id(struct bytes proof, struct buf *to);
/* Handles an AUTH request. Returns false if authentication fails. */
bool zk_auth(struct zk_conn *conn, const struct jute_request *request);
/* Adds an identity to the connection. Returns false if the connection has too many identities or
 * this identity is too long. */
bool zk_ids_add(struct zk_conn *conn, const struct tree_id *id);
void zk_ids_free(struct zk_ids *ids);

/* ---- zk_watch.c ------------------------------------------------------------------------------ */

void zk_watches_init(struct zk_edge *edge);
/* Adds a watch; `kinds` is a mask of enum watch_kind. Returns false if the client or this edge
 * thread has reached its watch limit. */
bool zk_watch_add(struct zk_conn *conn, struct bytes path, uint8_t kinds);
void zk_watches_drop(struct zk_conn *conn);
void zk_watch_changed(struct zk_edge *edge, const struct apply_change *change);
/* Appends a row for each path that the client watches, in the format of zk_watch_rows_read. Returns
 * ERR_FULL if the remaining rows do not fit. */
ERR_CHECKED enum err zk_watch_rows(const struct zk_conn *conn, struct buf *to);
void zk_watch_event(struct zk_conn *conn, enum watch_event event, struct bytes path);

/* ---- zk_rewatch.c ---------------------------------------------------------------------------- */

/* Restores the watches of a client that has reconnected, and sends the events that it has
 * missed. */
enum jute_error zk_rewatch(struct zk_read *read);
/* Handles ADD_WATCH, CHECK_WATCHES and REMOVE_WATCHES requests. */
enum jute_error zk_watch_request(struct zk_conn *conn, const struct jute_request *request,
                                 struct writer *w);

/* ---- zk_sasl.c ------------------------------------------------------------------------------- */

/* Reads the file of SASL users. Call once, before any client connects. */
ERR_CHECKED enum err zk_users_read(const char *path, struct buf *to, struct err_note *note);
/* Runs one step of SASL authentication. `from` is the client's SASL token; the server's reply is
 * written to the empty buffer `token`. Returns false if authentication fails. */
bool zk_sasl_step(struct zk_conn *conn, struct bytes from, struct buf *token);

/* ---- zk_facts.c ------------------------------------------------------------------------------ */

#define ZK_VERSION "3.8.0-flotilla, built on 2022-02-25 08:49 UTC"

/* The node's status, as four-letter words and admin commands report it. */
struct zk_facts {
    struct node_reading reading;
    struct zk_edge *edge;
    void (*tell)(struct zk_facts *facts);
    struct zk_totals totals;
    struct node_status status;
    struct tree_counts counts;
    uint64_t zxid;
    /* NULL if this node is not serving; `counts` and `zxid` are then unset */
    struct table_txn *txn;
    bool read_only; /* the node cannot reach the cluster and serves only read-only clients */
};

/* Fills `facts` with the node's current state and calls `facts->tell` before returning. The caller
 * must set `facts->tell`. */
void zk_facts_read(struct zk_edge *edge, struct zk_facts *facts);
const char *zk_mode(const struct zk_facts *facts);
double zk_mean_ms(const struct zk_totals *totals);

enum {
    ZK_FIGURES = 20,
    ZK_LEADER_FIGURES = 4 /* the last entries of ZK_FIGURES, reported only by the leader */
};

/* One monitoring value: `text` if that is set, the mean latency if `mean` is true, and otherwise
 * `number`. */
struct zk_figure {
    const char *name;
    const char *text;
    uint64_t number;
    bool mean;
};

/* Fills `figures` with the monitoring values, and returns how many of them apply to this node. */
size_t zk_figures(const struct zk_facts *facts, struct zk_figure figures[ZK_FIGURES]);

struct zk_digest {
    uint64_t zxid;
    int64_t digest; /* the low half of the state digest, as wide as ZooKeeper's digest */
};

enum {
    ZK_DIGESTS = NODE_DIGESTS + 1
};

/* Gets the digests of a few earlier states, followed by the digest of the state in `facts`. Nodes
 * with the same state have the same digest at the same zxid. */
ERR_CHECKED enum err zk_digests(const struct zk_facts *facts, struct zk_digest digests[ZK_DIGESTS],
                                size_t *ret_count);

/* ---- zk_words.c ------------------------------------------------------------------------------ */

#define ZK_NOT_SERVING "This ZooKeeper instance is not currently serving requests"
#define ZK_NOT_ALLOWED "%s is not executed because it is not in the whitelist."

/* Responds to a four-letter word and ends the connection. Returns false if `word` is not a known
 * four-letter word. */
bool zk_word(struct zk_conn *conn, const uint8_t *word);
/* Returns whether the operator's whitelist allows this four-letter word. `word` must be a known
 * word. */
bool zk_word_allowed(const struct zookeeper *zookeeper, const char *word);

/* ---- zk_tour.c ------------------------------------------------------------------------------- */

enum zk_rows {
    ZK_ROWS_NONE, /* collect only the counts */
    ZK_ROWS_CONNS,
    ZK_ROWS_WATCHES,
    ZK_ROWS_RESET, /* no rows; reset each connection's packet counters */
    ZK_ROWS_SHED   /* no rows; close a percentage of the connections */
};

/* A scan that visits every edge thread in turn, to collect data about connections or watches. */
struct zk_tour {
    struct zk_edge *home;
    enum zk_rows rows;
    uint32_t percent; /* percentage of connections to close, for ZK_ROWS_SHED */
    void (*tell)(struct zk_tour *scan);
    void *asker;         /* the requester, for the `tell` callback; NULL if it has gone */
    const void *subject; /* extra context for the `tell` callback */
    uint32_t next;       /* number of the next edge thread to visit */
    struct buf text;     /* the collected rows */
    bool is_incomplete;  /* some rows did not fit in `text` */
    uint64_t watching;   /* number of connections that have watches */
    uint64_t paths;
    uint64_t watches;
    uint64_t served; /* connections with a session, counted only for ZK_ROWS_SHED */
    uint64_t shed;
};

#define ZK_TOUR_INCOMPLETE "the list is incomplete, because it exceeds the limit of 64 MiB"

/* Starts a tour, which visits every edge thread to collect connection or watch data. Must not be
 * called while the frontend is stopping. `percent` (0 to 100) is the share of connections to close
 * for ZK_ROWS_SHED. `tell` is called later on this edge thread, and then the tour is freed. */
struct zk_tour *zk_tour_start(struct zk_edge *home, enum zk_rows rows, uint32_t percent,
                              void (*tell)(struct zk_tour *scan), void *asker);
/* Cancels the callback of the connection's tour, if it has one, because the connection is
 * closing. */
void zk_tour_leave(struct zk_conn *conn);

struct zk_conn_row {
    struct net_addr peer;
    bool secure;
    uint32_t outstanding;
    uint64_t received;
    uint64_t sent;
    uint64_t session; /* 0 if the connection has no session */
    uint64_t zxid;
};

bool zk_conn_row_next(struct reader *rows, struct zk_conn_row *ret_row);

struct zk_watch_row {
    uint64_t session;
    struct bytes path; /* borrowed from the tour */
};

/* Returns the tour's watch rows as an array that the caller owns. Rows are grouped by session, or
 * by path if `sorted` is true. */
struct zk_watch_row *zk_watch_rows_read(const struct zk_tour *tour, bool sorted, size_t *ret_count);

/* ---- zk_commands.c --------------------------------------------------------------------------- */

/* Opens a dedicated port for the admin commands, on this edge thread only. Error details go to
 * `edge->note`. */
ERR_CHECKED enum err zk_commands_open(struct zk_edge *edge, const struct net_addr *addr);
/* Closes the dedicated admin port and then calls zk_edge_check_end. Does nothing if there is no
 * such port. */
void zk_commands_close(struct zk_edge *edge);

/* ---- zk_metrics.c ---------------------------------------------------------------------------- */

void zk_metrics_add(struct zk_edge *edge, struct metrics_set *set);

#endif
