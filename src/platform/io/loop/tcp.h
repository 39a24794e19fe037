/* Provides TCP on the event loop: listening, connecting, receiving, sending and closing.
 *
 * The ownership and completion rules in loop.h apply here too.
 *
 *   tcp_open (accepted fd)  --+
 *                             +--> open --- tcp_close ---> closing --- on_closed ---> released
 *   tcp_connect -- on_connect-+        (a connect that failed must be closed too)
 *
 * Invariants:
 *   1. A connection's memory belongs to the loop from tcp_open or tcp_connect until on_closed.
 *   2. on_recv is not called after tcp_close(). Pending connects and sends complete, with
 *      ERR_CANCELED unless they had already finished. on_closed is the last callback.
 *   3. Bytes arrive in order and exactly once. Data is sent in the order of the tcp_send calls.
 *   4. The loop owns received bytes. They are valid until on_recv returns or, after tcp_recv_keep,
 *      until tcp_chunk_release. */
#ifndef LOOP_TCP_H
#define LOOP_TCP_H

#include "loop/loop.h"
#include "net/net.h"

#include <sys/uio.h>

struct tcp_conn;
struct tcp_chunk;
struct tcp_dial;
struct fd_share;

typedef void (*tcp_connect_fn)(struct tcp_conn *conn, enum err err);
typedef void (*tcp_recv_fn)(struct tcp_conn *conn, enum err err, struct bytes data);
typedef void (*tcp_closed_fn)(struct tcp_conn *conn);

/* One connection, embedded in the caller's object. All members are private to the loop. */
struct tcp_conn {
    struct loop *loop;
    struct loop_call ready; /* queued completions: see tcp_run_ready */
    /* io_uring: list link while a send is to be built at the end of the loop iteration */
    struct list want_send;
    /* io_uring: list link while a receive is to be built, after those of other connections */
    struct list want_recv;
    struct list sends;        /* struct tcp_send_req, oldest first */
    struct list sent;         /* completed sends whose callback has not run yet */
    struct tcp_chunk *parked; /* bytes that arrived while receiving was stopped, oldest first */
    struct tcp_chunk *parked_last;
    struct tcp_dial *dial;  /* connect state, until on_connect; NULL for accepted connections */
    struct fd_share *share; /* the descriptor quota that this socket is charged to, or NULL */
    tcp_recv_fn on_recv;
    tcp_closed_fn on_closed;
    size_t unsent;
    uint64_t acked; /* bytes acknowledged by the peer, as of the last tcp_is_taken */
    int fd;
    uint32_t flags;
    uint32_t in_flight; /* kernel operations that have not completed yet */
    uint8_t connect_err;
    uint8_t recv_err;
    uint8_t send_err;
};

/* One send request. All members are private to the loop and to the conn module, which encrypts the
 * bytes and sends them in requests of its own. */
struct tcp_send_req {
    struct list link;
    struct tcp_conn *conn;
    struct iovec *iov;
    size_t left;
    int iov_count;
    enum err result;
    void (*on_sent)(struct tcp_send_req *req, enum err err);
};

enum {
    TCP_IOV_MAX = 64
}; /* slices per send */

/* Takes ownership of a connected stream socket. Sockets from on_accept already have TCP_NODELAY
 * set. Call tcp_recv_start to begin receiving. */
void tcp_open(struct tcp_conn *conn, struct loop *loop, int fd);
/* The same for a Unix socket. On io_uring it gets no multishot receives, because Linux can miss the
 * end of such a stream if the peer closes it right after its last bytes. */
void tcp_open_unix(struct tcp_conn *conn, struct loop *loop, int fd);

/* Creates a socket and connects it to `addr`, which is copied. `timeout` must be above 0; CLK_NEVER
 * means no timeout. on_connect gets ERR_OK, ERR_REFUSED, ERR_TIMEOUT (after `timeout` or the
 * system's own timeout), ERR_CANCELED (closed meanwhile), ERR_FULL (out of descriptors) or ERR_IO
 * (unreachable).
 *
 * The caller may queue sends and start receiving before on_connect; both begin once the socket is
 * connected. If connecting fails, the sends fail and on_recv is not called. */
void tcp_connect(struct tcp_conn *conn, struct loop *loop, const struct net_addr *addr,
                 clk_ns timeout, tcp_connect_fn on_connect);

/* Charges the next tcp_connect on this loop to a descriptor quota (see fd_share.h). That connect
 * fails with ERR_FULL if the quota is used up. Use this for connections made on behalf of clients;
 * other connections use the reserved descriptors. */
void tcp_charge_next_connect(struct loop *loop, struct fd_share *share);
/* Charges a connection that no listener has accepted to `share`. The caller must pass `fd` to
 * tcp_open at once, or close it if the result is false. */
bool tcp_charge_next_open(struct loop *loop, struct fd_share *share, int fd);

/* Starts or resumes receiving, or replaces the callback. on_recv gets:
 *   ERR_OK with bytes      data (from 1 byte to recv_chunk_size)
 *   ERR_OK without bytes   the peer has finished sending; this is the last call
 *   ERR_CLOSED             the peer has reset the connection; this is the last call
 *   ERR_TIMEOUT, ERR_IO    the connection is dead; this is the last call
 * Receiving continues until tcp_recv_stop, so there is no need to call this function again. */
void tcp_recv_start(struct tcp_conn *conn, tcp_recv_fn on_recv);
/* Suspends on_recv calls until tcp_recv_start. Incoming data stays in the kernel, which slows the
 * peer down; the loop may buffer a few chunks. This costs nothing if no data arrives meanwhile. */
void tcp_recv_stop(struct tcp_conn *conn);

/* Sends a TCP acknowledgement immediately. Call this only inside on_recv, when the received bytes
 * end in the middle of a message. A peer that writes a message in parts may hold back the rest
 * until the first part is acknowledged (Nagle's algorithm, RFC 9293 section 3.7.4), and the kernel
 * delays that acknowledgement by 40 ms (RFC 1122 section 4.2.3.2). Costs one system call, or none
 * if more data has already arrived. */
void tcp_recv_awaits_more(struct tcp_conn *conn);
/* Keeps the bytes of the current on_recv call valid until tcp_chunk_release. Call this only inside
 * on_recv. Returns NULL if half of the loop's chunks are already kept; the caller must then copy
 * the bytes. */
struct tcp_chunk *tcp_recv_keep(struct tcp_conn *conn);
/* Releases a chunk from tcp_recv_keep. Call this on the loop's thread; the connection may already
 * be closed. */
void tcp_chunk_release(struct loop *loop, struct tcp_chunk *chunk);
/* Returns the memory used by data that arrived on the loop's connections after they had stopped
 * receiving. */
size_t tcp_parked_bytes(const struct loop *loop);

/* Sends all bytes of iov[0..count), after any earlier sends. `count` is from 1 to TCP_IOV_MAX.
 * `iov` and the bytes must stay valid until on_sent, and the loop may modify `iov`. on_sent gets
 * ERR_OK (the kernel has accepted all bytes), ERR_CLOSED (the peer has reset the connection or is
 * gone), ERR_CANCELED (tcp_close was called), ERR_TIMEOUT or ERR_IO. After a failure, all later
 * sends fail with the same error. */
void tcp_send(struct tcp_conn *conn, struct tcp_send_req *req, struct iovec *iov, int count,
              void (*on_sent)(struct tcp_send_req *req, enum err err));
/* Removes up to `count` bytes from the front of a send request that is not in a tcp_conn's queue.
 * Returns the number of bytes removed. For use by the conn module. */
size_t tcp_send_advance(struct tcp_send_req *req, size_t count);
/* Makes a best-effort attempt to send a few final bytes before tcp_close. They are sent only if no
 * other sends are queued and the kernel accepts them immediately. */
void tcp_say_last(struct tcp_conn *conn, struct bytes word);

/* Returns the number of bytes in unfinished sends. Callers use it to apply back-pressure. */
static inline size_t tcp_unsent(const struct tcp_conn *conn)
{
    return conn->unsent;
}

/* True if data is waiting to be sent and the peer has acknowledged more bytes since the last call.
 * This distinguishes a slow peer from a stalled one: the kernel may buffer megabytes and accept no
 * more for minutes while the peer keeps reading. Costs a system call, so use it just before timing
 * a peer out. */
bool tcp_is_taken(struct tcp_conn *conn);
/* Returns the kernel's smoothed round-trip time, which does not include delays of the two
 * processes, or 0 if it is unknown. Costs a system call. */
uint32_t tcp_round_trip_ms(struct tcp_conn *conn);
/* Sends FIN after the queued sends have been sent. Receiving continues. */
void tcp_shutdown(struct tcp_conn *conn);

/* Closes the connection immediately and drops unsent data. Call this only once. */
void tcp_close(struct tcp_conn *conn, tcp_closed_fn on_closed);
/* As tcp_close, but the peer gets a reset. */
void tcp_abort(struct tcp_conn *conn, tcp_closed_fn on_closed);
bool tcp_is_closing(const struct tcp_conn *conn);

/* Duplicates the descriptor of an open connection, so that a new owner can take the connection over
 * after `conn` is closed. The connection stays open as long as either descriptor is. Data that
 * `conn` receives in the meantime is lost to the new owner. Returns -1 if descriptors have run out
 * or the connection is gone. */
int tcp_dup(const struct tcp_conn *conn);

/* Get the remote or the local address of an open connection. Both return ERR_CLOSED if the
 * connection is gone. */
ERR_CHECKED enum err tcp_peer_addr(const struct tcp_conn *conn, struct net_addr *ret_addr);
ERR_CHECKED enum err tcp_local_addr(const struct tcp_conn *conn, struct net_addr *ret_addr);

/* A listening socket. All members are private to the loop. */
struct tcp_listener {
    struct loop *loop;
    struct loop_call ready;
    struct loop_timer timer; /* back-off after EMFILE and the like */
    struct fd_share *share;
    int fd;
    uint32_t flags;
    uint32_t in_flight;
    void (*on_accept)(struct tcp_listener *listener, int fd);
    void (*on_closed)(struct tcp_listener *listener);
};

/* Binds and listens immediately, then accepts connections from the loop. The port in `addr` may be
 * 0 (see tcp_listener_addr). With `reuse_port`, several loops may listen on the same address, and
 * the kernel distributes connections among them.
 *
 * On failure, returns ERR_IN_USE, ERR_DENIED, ERR_BAD_INPUT, ERR_FULL or ERR_IO, and `note` names
 * the address and the cause. Nothing needs to be cleaned up then.
 *
 * on_accept owns `fd`, and must either pass it to tcp_open() on this loop before returning or close
 * it. A connection that exceeds the address's descriptor quota (see fd_share.h) is closed without
 * calling on_accept. */
ERR_CHECKED enum err tcp_listen(struct tcp_listener *listener, struct loop *loop,
                                const struct net_addr *addr, bool reuse_port,
                                void (*on_accept)(struct tcp_listener *listener, int fd),
                                struct err_note *note);
/* Makes this listener's connections use the reserved descriptors instead of a quota (see
 * fd_share.h). The listener's owner must then limit their number, and call
 * tcp_listener_count_rejection for each connection that it drops because of that limit. */
void tcp_listener_use_reserve(struct tcp_listener *listener);
void tcp_listener_count_rejection(struct tcp_listener *listener);
/* Returns the bound address, including the actual port. */
struct net_addr tcp_listener_addr(const struct tcp_listener *listener);
/* Stops accepting until tcp_listener_resume; new connections wait in the kernel's backlog.
 * on_accept may still be called a few times in the current loop iteration, but not after the next
 * iteration. */
void tcp_listener_pause(struct tcp_listener *listener);
void tcp_listener_resume(struct tcp_listener *listener);
/* Closes the listener. The address is free again when on_closed is called. Call this only once. */
void tcp_listener_close(struct tcp_listener *listener,
                        void (*on_closed)(struct tcp_listener *listener));
/* Like tcp_listener_close, for when another process continues to listen on a copy of the socket.
 * Connections that this process accepts in the meantime are still passed to on_accept, before
 * on_closed. */
void tcp_listener_yield(struct tcp_listener *listener,
                        void (*on_closed)(struct tcp_listener *listener));

#endif
