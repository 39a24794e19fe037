/* Defines the proxy's send buffers, and the flows (output streams) that fill them.
 *
 *   gw_out   one send: a buffer of bytes that the gateway wrote, plus slices of received data
 *   gw_flow  the output of one event in one direction, gathered into as few sends as possible */
#ifndef PROXY_IO_OUT_H
#define PROXY_IO_OUT_H

#include "bytes/bytes.h"
#include "conn/conn.h"
#include "http1/http1_body.h"
#include "http1/http1_write.h"

struct buf;
struct gateway_edge;
struct gw_gzip;
struct gw_partial;

enum {
    GW_OUT_BYTES = 16 * 1024,
    /* buffer size for a request head, which is kept until the request ends */
    GW_OUT_SMALL = 2 * 1024,
    GW_RUNS_MAX = 32, /* maximum runs of body content in one outgoing chunk */
    GW_IOV_MAX = GW_RUNS_MAX + 8,
    /* Content up to this size is copied; larger content is sent directly from the receive
     * buffer. */
    GW_COPY_MAX = 4096,
    GW_UNSENT_HIGH = 64 * 1024, /* above this many unsent bytes, reading from the sender pauses */
    GW_UNSENT_LOW = 32 * 1024
};

struct gw_out {
    struct tcp_send_req req;
    struct gw_out *next; /* queue link for a receiver that uses gw_flow.take */
    struct gateway_edge *edge;
    void *owner;             /* struct gw_client or struct gw_upstream */
    struct tcp_chunk *chunk; /* received bytes that pieces point into, or NULL */
    uint8_t *data;           /* points to `room`, or to a separate allocation for larger data */
    size_t len;
    size_t cap;
    size_t charge; /* bytes that count against the budget of proxy_io/hold.h */
    bool sending;
    bool held;  /* an exchange still needs the bytes after they are sent */
    bool small; /* allocated from the pool of small buffers */
    struct http1_pieces pieces;
    struct iovec iov[GW_IOV_MAX];
    uint8_t room[]; /* GW_OUT_SMALL or GW_OUT_BYTES */
};

struct traffic_rule;

typedef void gw_sent_fn(struct tcp_send_req *req, enum err err);

struct gw_flow {
    struct gateway_edge *edge;
    struct conn *to;
    void *owner;
    gw_sent_fn *on_sent;
    /* If not NULL, receives each filled buffer in place of the connection, and must call
     * gw_out_sent once the bytes are sent. If NULL, buffers are sent on `to`. */
    void (*take)(void *owner, struct gw_out *out);
    struct gw_partial **trailers;     /* where the body's trailers are buffered until complete */
    struct gw_gzip *gzip;             /* compressor for the body, or NULL */
    struct buf *copy;                 /* receives a copy of the body content, or NULL */
    const struct traffic_rule *guard; /* of the request whose body this is, or NULL */
    /* the flow's buffers count against the budget of proxy_io/hold.h */
    bool is_request_body;
    bool starts_small;  /* the first buffer may be of size GW_OUT_SMALL */
    bool copy_cut;      /* the content did not fit completely into `copy` */
    struct gw_out *out; /* the buffer being filled, or NULL */
    uint64_t bytes;     /* bytes written so far */
    bool sent;          /* some output was already handed to the connection */
    bool failed;        /* no buffer was available, so the output is incomplete */
};

/* Allocates a send buffer with space for at least `cap` bytes. Returns NULL if `buffers_max` is
 * reached. Buffers up to GW_OUT_SMALL do not count toward that limit, because the limits on
 * requests and clients already bound them. */
struct gw_out *gw_out_get(struct gateway_edge *edge, size_t cap);
/* Returns whether more than an eighth of `buffers_max` is in use. Responses then read ahead of
 * their clients as little as possible, so that thousands of slow downloads leave buffers for other
 * requests. */
bool gw_buffers_are_scarce(const struct gateway_edge *edge);
/* Frees a send buffer. Must not be called while the buffer is being sent. */
void gw_out_free(struct gw_out *out);
/* Marks a send as completed or failed, and frees the buffer unless it is `held`. Call from
 * `on_sent` callbacks. */
void gw_out_sent(struct gw_out *out);
/* Sends the bytes in `out->data`, and no other pieces, on the connection `to`. */
void gw_out_send(struct gw_out *out, struct conn *to, void *owner, gw_sent_fn *on_sent);

/* Copies `bytes` into the flow. */
void gw_flow_put(struct gw_flow *flow, struct bytes bytes);
/* Reserves `len` contiguous bytes in the flow and returns a pointer to them, or NULL if the flow
 * has failed. */
uint8_t *gw_flow_reserve(struct gw_flow *flow, size_t len);
/* Commits `len` bytes that were written to the space from gw_flow_reserve. */
void gw_flow_advance(struct gw_flow *flow, size_t len);
/* Sends the output gathered in the flow. */
void gw_flow_end(struct gw_flow *flow);
/* Discards the output that the flow has not sent yet. */
void gw_flow_drop(struct gw_flow *flow);

/* Decodes body content from `data` and writes it to the flow with new framing (chunked or
 * unframed). Also forwards the trailers if `body` keeps them. `from` is the connection whose
 * receive callback lends `data`, or NULL. Returns ERR_BAD_INPUT with the cause in `body->reason`,
 * or ERR_FULL if no buffer is available. */
ERR_CHECKED enum err gw_relay(struct gw_flow *flow, struct http1_body *body, bool chunked,
                              struct bytes data, struct conn *from, size_t *ret_used);

#endif
