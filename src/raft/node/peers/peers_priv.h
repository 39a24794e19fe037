/* Declares the internals of the peers module: connections, links, and the functions that its files
 * share.
 *
 *   dialled:  CONNECTING --on_connect--> GREETING --hello good--> OPEN --+
 *   accepted:               GREETING -----------hello good-----> OPEN --+--> closing --> freed
 *                               +--hello bad--> REFUSING (reason sent) --+
 *                               +--lane, good-> LEAVING --> handed over -+
 *
 * A link is one channel of one peer. It has at most one connection, which is either being dialled
 * or open. Accepted connections that have not identified themselves belong to no link and are
 * counted as "strangers". A connection that this node relays for others belongs to no link either,
 * and is a stranger until it is RELAYING.
 *
 * Invariants:
 *   1. conn->link != NULL and link->conn == conn for every dialled or open connection that is not
 *      closing. In all other states, no link points to the connection.
 *   2. peer->up is true exactly while the peer's LOG link has an open connection.
 *   3. Any env callback may close the connection, so check `closing` before continuing. */
#ifndef PEERS_PEERS_PRIV_H
#define PEERS_PEERS_PRIV_H

#include "peers/peers.h"

#include "list/list.h"
#include "loop/loop.h"
#include "loop/tcp.h"
#include "tls/tls.h"

enum {
    PEERS_HEAD_BYTES = 9,
    PEERS_STRANGERS_MAX = 64,
    PEERS_RELAYS_MAX = 512, /* connections that this node relays for others */
    PEERS_BACKOFF_MIN_MS = 20,
    PEERS_BACKOFF_MAX_MS = 500,
    PEERS_REFUSALS_MAX = 20, /* after this many rejections, use PEERS_BACKOFF_REFUSED_MS */
    PEERS_BACKOFF_REFUSED_MS = 10000,
    PEERS_DIAL_TIMEOUT_MS = 2000,
    PEERS_HELLO_TIMEOUT_MS = 3000,
    PEERS_REFUSE_TIMEOUT_MS = 1000,
    PEERS_ALIVE_MS = 1000,
    PEERS_SILENCE_MS = 5000,
    PEERS_ASK_AFTER_MS = 3000,
    PEERS_SEARCH_MS = 1000,
    /* An open connection that has received data within this time is not replaced by a new
     * connection with the same node id but a different data directory. */
    PEERS_FRESH_MS = 2500,
    PEERS_KEEP_BYTES = 256 * 1024, /* larger buffers are freed when they become empty */
    PEERS_LOG_LINES_MAX = 5,       /* log lines per second about unidentified connections */
    PEERS_TOLD_MAX = 32,           /* number of recent rejections that are remembered */
    PEERS_TELL_AGAIN_S = 60,       /* how long a rejection is remembered */
    /* bytes encrypted at a time, which takes about half a millisecond */
    PEERS_SEAL_BYTES = 1024 * 1024,
    /* Maximum NEWS (broadcast) frames accepted from a peer per second. A node normally sends ten.
     * More arrive at once after a connection has stalled, but a stall never lasts longer than
     * PEERS_SILENCE_MS. */
    PEERS_NEWS_MAX = 100,
    PEERS_REST_MS = 10 /* pause between reads from a peer that exceeds PEERS_NEWS_MAX */
};

/* The start of the rejection of a hello for another node. Other nodes parse the id after it. */
#define PEERS_THIS_IS "this is node "

enum peers_conn_state {
    PEERS_CONNECTING,
    PEERS_GREETING, /* waits for the other side's hello */
    PEERS_OPEN,
    PEERS_JOINING,       /* a join request on this connection is waiting for its response */
    PEERS_LEAVING,       /* a lane that is handed over once its last write here has completed */
    PEERS_REFUSING,      /* rejected; input is discarded until the other side closes */
    PEERS_RELAY_PENDING, /* has requested a relay, and its partner is being dialled */
    PEERS_RELAYING,      /* its bytes are copied to and from its partner */
};

struct resolver;
struct peers_new_address_listener;
struct peers_peer;

struct peers_link {
    struct peers_peer *peer;
    enum peers_channel channel;
    struct peers_conn *conn; /* NULL if there is no connection */
    struct loop_timer redial;
    clk_ns backoff;
    uint32_t refusals; /* number of consecutive rejections */
    uint8_t number;    /* the lane number, if this link is a lane */
    uint64_t ticket; /* identifies the lane that was dialled and handed over; 0 if there is none */
    clk_ns given_at;
};

/* The state with which peers_relay_choice.c chooses between a direct and a relayed connection. */
struct peers_direct_or_relay_state {
    clk_ns lost_at;     /* when the peer last went down */
    clk_ns rejected_at; /* when either side last rejected the other; 0 if not since it was up */
    clk_ns attempt_at;  /* no relay is dialled before this time */
    raft_node_id attempted_via; /* the relay that was dialled last, until the peer is up */
    bool is_active;             /* the peer is relayed, or was when it went down unexpectedly */
    clk_ns direct_at;           /* when relaying last ended; 0 if it never has */
    clk_ns hold;            /* how long probes must succeed before the peer is dialled directly */
    clk_ns reachable_since; /* the first of the consecutive successful probes */
    clk_ns probed_at;       /* the last successful probe; 0 if there was none */
};

struct peers_peer {
    struct peers *peers;
    raft_node_id id;            /* 0 if this slot is free */
    struct net_addr addr;       /* the address to dial; empty if not known yet */
    struct net_addr configured; /* the address given to peers_new */
    struct net_addr stored;     /* the address given to peers_put */
    bool dialled;               /* while up: this node dialled the LOG connection */
    bool verified;              /* while up: the peer has responded at addr */
    bool mute;                  /* the last dial connected, but no hello came */
    bool removed;               /* true while peers_remove is running */
    /* When peers_dial_lower next dials this peer, if it has a lower id; 0 means at the next
     * tick. */
    clk_ns ask_at;
    clk_ns measure_at; /* when `status.round_trip_ms` is updated next */
    bool up;
    bool trusted;
    struct engine_hello hello; /* the hello of the LOG connection; valid while up */
    struct peers_link links[PEERS_CHANNEL_COUNT];
    struct peers_link lanes[PEERS_LANES_MAX];
    struct peers_direct_or_relay_state detour;
    uint32_t lane_count; /* number of lanes that the peer requested; valid while up */
    /* its `connected` and `trusted` are filled in by peers_status_get */
    struct peers_status status;
};

struct peers_conn {
    struct tcp_conn tcp;
    struct list link_all;
    struct list link_busy; /* in peers->busy while the connection may have output */
    struct peers *peers;
    struct peers_link *link;
    enum peers_conn_state state;
    bool dialled;
    bool probe;                 /* dialled only to learn which node is there; it has no link */
    struct net_addr addr;       /* the address that was dialled */
    raft_node_id via;           /* the node that relays this connection; 0 if it is direct */
    bool awaits_relay;          /* dialled through `via`, which has not connected it yet */
    struct peers_conn *partner; /* on a relay: the connection to the other node, or NULL */
    bool closing;
    bool hung_up;    /* the other side closed or reset it, so this node did not reject it */
    bool sending;    /* the event loop is sending out[1 - filling] */
    struct tls *tls; /* NULL if the cluster has no secret */
    size_t sealed;   /* bytes at the beginning of out[filling] that are encrypted already */
    int filling;
    struct buf out[2];
    struct iovec iov;
    struct tcp_send_req req;
    struct buf in; /* the header and received bytes of an incomplete frame */
    /* The timeout of the states GREETING, JOINING and REFUSING. In OPEN, reading is paused until
     * this timer fires. */
    struct loop_timer timer;
    clk_ns news_since;
    uint32_t news; /* NEWS frames received since news_since */
    clk_ns opened_at;
    clk_ns heard_at;
    clk_ns sent_at;  /* when the last frame was queued */
    uint64_t ticket; /* identifies the join request on an accepted JOINING connection */
    /* on a connection dialled to join, the requester that awaits the response */
    struct peers_asker *asker;
    uint8_t number;          /* the lane number, if this connection is a lane */
    struct peers_lane *lane; /* the lane to hand over, from LEAVING onward; owned */
    uint64_t boot_id;        /* from LEAVING onward, the boot id of the peer's process */
    char from[NET_ADDR_TEXT_MAX];
};

struct peers_told {
    uint32_t what; /* a checksum of the rejected sender and the reason */
    clk_ns at;     /* 0 if this slot is unused */
};

/* The peer listener and the connections to all other nodes. They run on one loop. */
struct peers {
    struct loop *loop;
    struct peers_env env;
    raft_node_id self;
    uint64_t queue_bytes_max;
    uint32_t frame_bytes_max;
    uint32_t lanes;
    const volatile uint8_t *sides;
    struct tcp_listener listener;
    struct peers_new_address_listener *second_listener; /* a second listener, or NULL */
    uint32_t moved_count; /* number of second listeners that are not fully closed yet */
    bool listener_closed;
    bool closing;
    bool close_reported;
    struct loop_hook hook;
    struct loop_timer tick;
    struct loop_timer search;
    struct peers_asker *teller; /* the request of peers_tell_address; owned, or NULL */
    struct list seeds;          /* struct peers_seed */
    struct resolver *names;  /* the resolver; NULL before the first lookup and after it is closed */
    struct list conns;       /* all connections that have not been freed yet */
    struct list busy;        /* the connections that may have output */
    struct tls_context *tls; /* NULL if the cluster has no secret */
    uint32_t stranger_count;
    uint32_t relay_count; /* pairs of partners */
    clk_ns log_window;    /* rate-limit window for log lines about unidentified connections */
    uint32_t log_lines;
    struct peers_told told[PEERS_TOLD_MAX];
    void (*on_closed)(void *self);
    void *on_closed_self;
    uint64_t tickets; /* number of tickets issued so far */
    struct peers_peer peers[RAFT_PEERS_MAX];
};

/* peers.c */
struct peers_peer *peers_find(struct peers *peers, raft_node_id id);
void peers_maybe_closed(struct peers *peers);
/* Allocates a struct peers with the limits from `cfg`, but without a listener, loop hook or
 * timer. */
struct peers *peers_alloc(struct loop *loop, const struct peers_cfg *cfg);

/* peers_conn.c: sending, receiving and closing */
struct peers_conn *peers_conn_new(struct peers *peers);
/* Frees a connection whose descriptor has already been closed. */
void peers_conn_free(struct peers_conn *conn);
void peers_conn_start(struct peers_conn *conn); /* starts receiving, and starts the hello timeout */
/* replaces the hello timeout with `limit` */
void peers_conn_wait(struct peers_conn *conn, clk_ns limit);
/* Queues a frame, whatever the connection's state. Returns false if the queue is full. */
bool peers_conn_queue(struct peers_conn *conn, uint8_t kind, struct bytes body);
void peers_conn_flush(struct peers_conn *conn);
/* Sends the output of all connections that belong to a peer's channel. */
void peers_flush_busy(struct peers *peers);
/* Processes received bytes, which may hold whole or partial frames. Returns at once if the
 * connection starts closing. */
void peers_conn_take(struct peers_conn *conn, struct bytes data);
/* Closes the connection, updates the state that depends on it, and logs the reason. Does nothing if
 * it is already closing. */
void peers_conn_drop(struct peers_conn *conn, const char *reason);
/* Sends one final frame, and closes the connection once the other side has received it. The
 * connection must not belong to a link. */
void peers_conn_last_word(struct peers_conn *conn, uint8_t kind, struct bytes body);
/* Sends the reason for a rejection, and closes the connection once the other side has received it.
 * `reason` is borrowed, and may point to the peer's status text. */
void peers_conn_refuse(struct peers_conn *conn, const char *reason);

/* peers_secure.c: the TLS layer */
void peers_secure_init(struct peers *peers, const struct secret_ring *ring);
/* Sets up TLS on a connection, before anything is received. The dialling side starts the
 * handshake. */
void peers_secure_begin(struct peers_conn *conn);
/* Processes bytes from the network on a connection that uses TLS (conn->tls is set). */
void peers_secure_receive(struct peers_conn *conn, struct bytes data);
/* On a connection without TLS: if `data` shows that the other side uses TLS, rejects the connection
 * and returns true. */
bool peers_secure_meets_tls(struct peers_conn *conn, struct bytes data);
/* True if the TLS state allows a frame that is queued now to be sent. */
bool peers_secure_can_say(const struct peers_conn *conn);
/* Whether TLS itself has something to send. */
bool peers_secure_has_more(const struct peers_conn *conn);
/* Ends the TLS session, if there is one. No more frames may be queued. */
void peers_secure_end(struct peers_conn *conn);
/* Encrypts up to PEERS_SEAL_BYTES of the queued frames, and returns the buffer with the result. The
 * connection may be closing afterwards. */
struct buf *peers_secure_seal(struct peers_conn *conn);

/* peers_lane.c */
/* Dials the lanes to a peer. Call it when the peer is up and this node is the dialling side. */
void peers_lanes_begin(struct peers_peer *peer);
/* Resets the lane links of a peer that is no longer up. */
void peers_lanes_end(struct peers_peer *peer, const char *reason);
/* Starts handing over a lane's connection after its hello was accepted. conn->link must be set. */
void peers_lane_give(struct peers_conn *conn, const struct engine_hello *hello);
/* Closes this module's side of a lane to complete the handover. Call it once the last write on this
 * thread has completed. */
void peers_lane_leave(struct peers_conn *conn);

/* peers_hello.c: the handshake before a connection is open */
void peers_hello_send(struct peers_conn *conn, raft_node_id to, enum peers_channel channel);
void peers_hello_receive(struct peers_conn *conn, struct bytes body);
/* Writes "peer reports: " and the peer's text to `dest`, replacing unprintable bytes. `dest` must
 * hold ERR_NOTE_MAX bytes. */
void peers_quote(struct bytes body, char *dest);
/* Handles a rejection by the other side. `body` is its reason. */
void peers_refused(struct peers_conn *conn, struct bytes body);

/* peers_join.c */
/* Frees the request state of peers_tell_address. Accepts NULL. */
void peers_teller_free(struct peers_asker *teller);
/* Handles a JOIN frame that arrived instead of a hello. */
void peers_join_receive(struct peers_conn *conn, struct bytes body);
/* Sends the JOIN frame on a newly established connection. */
void peers_join_ask(struct peers_conn *conn);
/* Report the outcome to the requester of a join: the response arrived, the secrets do not match, or
 * the connection ended without either. */
void peers_join_answered(struct peers_conn *conn, uint8_t kind, struct bytes body);
void peers_join_refused(struct peers_conn *conn, const char *reason);
void peers_join_lost(struct peers_conn *conn, const char *reason);

/* peers_address_change.c */
/* Starts listening on `addr`, to which this node's host name now resolves, if the machine has lost
 * its former address. */
void peers_listen_on_new_address(struct peers *peers, const struct net_addr *addr);
/* Like peers_listen_on_new_address, for a node without a host name: uses the machine's address on
 * the route to a peer. */
void peers_listen_on_outbound_address(struct peers *peers);
void peers_move_end(struct peers *peers);

/* peers_relay_choice.c: when to use a relay */
/* True if the peer is connected without a relay, and its version supports relays. */
bool peers_is_direct(const struct peers_peer *peer);
/* Once a second: queries the connected peers for relays to the missing peers. */
void peers_detour_tick(struct peers *peers);
/* Handles a RELAY_QUERY or a RELAY_OFFER. */
void peers_detour_frame(struct peers_conn *conn, uint8_t kind, struct bytes body);
/* Records that the peer's LOG connection has opened, through the node `via` unless that is 0. */
void peers_detour_opened(struct peers_peer *peer, raft_node_id via);
/* Records that a relayed peer has responded to a direct probe. May close its connections. */
void peers_on_direct_probe(struct peers_peer *peer);

/* peers_relay.c: relayed connections */
/* On the dialling node: sends the request to conn->via, and handles its response. */
void peers_relay_request(struct peers_conn *conn);
void peers_relay_response(struct peers_conn *conn, uint8_t kind);
/* On the relay: handles a request, and the established connection to its destination. */
void peers_relay_accept(struct peers_conn *conn, struct bytes body);
void peers_relay_connected(struct peers_conn *onward);
/* Continues after a write on a RELAYING connection has completed. */
void peers_relay_sent(struct peers_conn *conn);
/* Separates a closing connection from its partner, which closes after its remaining output. */
void peers_relay_unpair(struct peers_conn *conn);

/* peers_address_search.c */
void peers_search_start(struct peers *peers);
void peers_search_stop(struct peers *peers);
/* Handles a rejected connection. The reason may reveal which node is at that address. */
void peers_search_rejected(struct peers_conn *conn, struct bytes reason);

/* peers_dial.c: dialling and accepting connections */
/* Connects a new connection to `addr`. The connection must have a link, an `asker` or a
 * partner, or be a probe. */
void peers_conn_dial(struct peers_conn *conn, const struct net_addr *addr);
/* Dials a link that has no connection, through the peer `via` unless that is 0. */
void peers_dial(struct peers_link *link, raft_node_id via);
void peers_dial_soon(struct peers_link *link, clk_ns delay);
void peers_dial_again(struct peers_link *link);
/* Once a second: dials a peer with a lower id that has not connected. It may not know this node's
 * address. Versions before level 3 reject the connection, with a reason. */
void peers_dial_lower(struct peers_peer *peer);
void peers_accept(struct peers *peers, struct tcp_listener *listener, int fd);
/* Handles the loss of a link's connection. */
void peers_link_lost(struct peers_link *link, const char *reason);

/* Logs a line about a connection that is not from a known peer, at most PEERS_LOG_LINES_MAX times
 * per second. */
void peers_log_stranger(struct peers *peers, const char *from, const char *reason);
/* Records why the peer is not connected, and logs the reason if it has changed. */
void peers_note_refusal(struct peers_peer *peer, const char *reason);

#endif
