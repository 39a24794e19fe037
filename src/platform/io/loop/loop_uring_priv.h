/* Declares the internals of the io_uring backend: its state and the request kinds stored in
 * user_data. Private to loop_uring*.c.
 *
 * A request's user_data is the address of its object, with the kind in the top byte (user-space
 * addresses have 47 bits here). An object stays at its address until all its requests have
 * completed, so the address is always valid. */
#ifndef LOOP_LOOP_URING_PRIV_H
#define LOOP_LOOP_URING_PRIV_H

#include "loop/loop_priv.h"

#include <liburing.h>

enum {
    URING_SQ_ENTRIES = 1024,
    URING_CQ_ENTRIES = 8192,
    URING_BUFFER_GROUP = 1,
    /* receive buffers that the kernel normally holds; one connection may fill them all */
    URING_BUFFERS_USUAL = 32,
    URING_SHORT_BYTES = 4096, /* a longer message touches more than one page of its buffer */
    URING_SCRATCH_MSGS = 64,
    URING_SCRATCH_IOVS = 1024,
};

/* Each operation before the loop's first iteration may need two entries: one to start it and one to
 * cancel it. */
_Static_assert((int)URING_SQ_ENTRIES > 2 * (int)LOOP_EARLY_OPS_MAX,
               "early operations fit in the ring");

enum uring_kind {
    URING_IGNORE, /* a cancellation; the cancelled request reports the outcome */
    URING_WAKE,
    URING_RECV,
    URING_RECV_CANCEL,
    URING_SEND,
    URING_CONNECT,
    URING_CONN_CANCEL,
    URING_CLOSE,
    URING_ACCEPT,
    URING_WATCH,
    URING_FILE,
};

struct uring {
    struct io_uring ring;
    struct io_uring_buf_ring *buffers;
    size_t buffers_size;
    uint32_t buffers_given; /* receive buffers that the kernel currently holds */
    uint32_t buffers_wanted;
    bool lacked_buffer; /* a receive of this loop iteration found no buffer */
    bool got_long;      /* a receive of this loop iteration brought more than URING_SHORT_BYTES */
    struct list want_send;
    struct list want_recv;
    /* Scratch space for the msghdr and iovec structs of vectored sends. The kernel reads them at
     * submission; afterwards they can be reused. */
    uint32_t msgs_used;
    uint32_t iovs_used;
    struct msghdr msgs[URING_SCRATCH_MSGS];
    struct iovec iovs[URING_SCRATCH_IOVS];
};

static inline struct uring *uring_of(struct loop *loop)
{
    return loop->backend;
}

/* Returns a free submission queue entry. If the ring is full, submits the queued entries first. The
 * caller prepares the entry and sets its user_data with uring_tag. */
struct io_uring_sqe *uring_sqe(struct loop *loop);
void uring_submit_now(struct loop *loop);

static inline uint64_t uring_name(const void *object, enum uring_kind kind)
{
    return (uint64_t)(uintptr_t)object | (uint64_t)kind << 56;
}

static inline void uring_tag(struct io_uring_sqe *sqe, const void *object, enum uring_kind kind)
{
    sqe->user_data = uring_name(object, kind);
}

/* Queues the cancellation of the request of this `kind` on `object`. The completion of the
 * cancellation itself is ignored. */
void uring_cancel(struct loop *loop, const void *object, enum uring_kind kind);

/* Takes back from the kernel the receive chunk that it has filled. `flags` are the completion's
 * flags, which identify the chunk. */
struct tcp_chunk *uring_take_buffer(struct loop *loop, uint32_t flags);

/* Implemented in loop_uring_tcp.c. */
void uring_build_sends(struct loop *loop);
/* Builds the pending receive requests. This is done late, so that connections that got data in this
 * loop iteration are queued after connections that got none. */
void uring_build_recvs(struct loop *loop);
void uring_on_recv(struct tcp_conn *conn, int res, uint32_t flags);
void uring_on_recv_cancel(struct tcp_conn *conn);
void uring_on_send(struct tcp_conn *conn, int res);
void uring_on_connect(struct tcp_conn *conn, int res);
void uring_on_conn_cancel(struct tcp_conn *conn);
void uring_on_close(struct tcp_conn *conn);
void uring_on_accept(struct tcp_listener *listener, int res, uint32_t flags);
void uring_tcp_attach(struct tcp_conn *conn);
void uring_tcp_connect(struct tcp_conn *conn);
void uring_tcp_connect_cancel(struct tcp_conn *conn);
void uring_tcp_recv(struct tcp_conn *conn);
void uring_tcp_send(struct tcp_conn *conn);
void uring_tcp_cancel(struct tcp_conn *conn);
void uring_tcp_close_fd(struct tcp_conn *conn);
enum err uring_accept_attach(struct tcp_listener *listener);
void uring_accept_arm(struct tcp_listener *listener);
void uring_accept_disarm(struct tcp_listener *listener);

#endif
