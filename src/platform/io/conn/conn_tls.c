/* Implements TLS connections. Incoming data is decrypted as it arrives, and outgoing data is
 * encrypted when it can be sent. The state belongs to the thread of the connection's loop.
 *
 *   conn_send --> waiting --> struct encrypted_send in TCP --> on_sent of the completed sends
 *
 * Invariants:
 *   1. At most 2 * ENCRYPTED_SEND_BYTES are queued in TCP, so a send of any size needs no more
 *      memory than that.
 *   2. TCP receives during the handshake, and afterwards while the caller is receiving. Data that
 *      had arrived when the caller stopped is kept in `held`, still encrypted, and is read before
 *      TCP resumes.
 *   3. Callbacks run only from the loop. An operation that finishes inside a call is reported later
 *      by the deferred call `deferred`. */
#include "conn/conn_priv.h"

#include "conn/conn_shutdown.h"
#include "mem/mem.h"

#define AGAIN_TIME CLK_MS(5)

enum {
    TOGETHER_BYTES = 8 * 1024, /* slices shorter than this are combined into one TLS record */
    PARCEL_BYTES = 128 * 1024  /* eight maximum-size TLS records (RFC 8446, section 5.1) */
};

/* The TLS state of one connection, from the start of the handshake until TCP has closed. */
struct conn_sealed {
    struct conn *conn;
    struct tls *tls;
    struct list waiting; /* struct tcp_send_req that are not fully encrypted yet, oldest first */
    struct list refused; /* sends submitted after sending had become impossible */
    size_t unsealed;     /* unencrypted bytes in `waiting` */
    size_t (*first_len)(struct bytes plain);
    void (*on_said)(struct conn *conn); /* see conn_shutdown_then */
    struct buf held;
    struct loop_call work;
    struct loop_timer timer; /* handshake timeout, for outgoing connections */
    struct loop_timer again; /* retries the start of the handshake while tls_waits is true */
    enum err send_err;
    enum err recv_err; /* valid once recv_ended is set */
    bool connecting;   /* on_connect still has to be called */
    bool recv_on;      /* the caller has enabled receiving */
    bool recv_ended;
    bool end_due;    /* the end of the stream has not been reported to the caller yet */
    bool delivering; /* true while TCP's on_recv callback is running */
    bool shut;       /* nothing more will be sent */
    bool said_end;
};

/* A block of encrypted bytes that is being sent over TCP. */
struct parcel {
    struct tcp_send_req req;
    struct iovec iov;
    struct conn_sealed *sealed;
    struct list ends; /* struct tcp_send_req whose last byte is in this block */
    struct buf bytes;
    enum err err;
};

static void wire_on_recv(struct tcp_conn *tcp, enum err err, struct bytes wire);
static void seal_all(struct conn_sealed *sealed);
static void on_again(struct loop_timer *timer);

/* ---- completing sends ------------------------------------------------------------------------ */

static void tell_sent(struct list *sends, enum err err)
{
    struct list batch;
    struct list *link = NULL;
    list_init(&batch);
    while ((link = list_pop_front(sends)) != NULL) {
        list_push_back(&batch, link);
    }
    LIST_DRAIN (struct tcp_send_req, req, &batch, link) {
        req->on_sent(req, err);
    }
}

static void fail_sends(struct conn_sealed *sealed, enum err err)
{
    if (sealed->send_err == ERR_OK) {
        sealed->send_err = err;
    }
    sealed->unsealed = 0;
    tell_sent(&sealed->waiting, err);
}

static void parcel_on_sent(struct tcp_send_req *req, enum err err)
{
    struct parcel *parcel = CONTAINER_OF(req, struct parcel, req);
    struct conn_sealed *sealed = parcel->sealed;
    err = parcel->err != ERR_OK ? parcel->err : err;
    buf_done(&parcel->bytes);
    tell_sent(&parcel->ends, err);
    mem_free(parcel);
    if (err != ERR_OK) {
        fail_sends(sealed, err);
    }
    seal_all(sealed);
    if (sealed->on_said != NULL && sealed->said_end && !conn_is_closing(sealed->conn) &&
        conn_unsent(sealed->conn) == 0) {
        sealed->on_said(sealed->conn);
    }
}

/* ---- encrypting ------------------------------------------------------------------------------ */

/* Returns the plaintext for the next TLS records. A long slice is returned in place; short slices
 * are copied together into `scratch`. */
static struct bytes next_plain(const struct conn_sealed *sealed, uint8_t room[TOGETHER_BYTES])
{
    size_t len = 0;
    LIST_FOREACH_ENTRY (const struct tcp_send_req, req, &sealed->waiting, link) {
        for (int i = 0; i < req->iov_count && len < TOGETHER_BYTES; i++) {
            struct bytes slice = bytes_of(req->iov[i].iov_base, req->iov[i].iov_len);
            if (len == 0 && slice.len > 0 && sealed->first_len != NULL) {
                return bytes_of(slice.data, sealed->first_len(slice));
            }
            if (len == 0 && slice.len >= TOGETHER_BYTES) {
                return bytes_of(slice.data, slice.len < PARCEL_BYTES ? slice.len : PARCEL_BYTES);
            }
            size_t part = slice.len < TOGETHER_BYTES - len ? slice.len : TOGETHER_BYTES - len;
            bytes_copy(room + len, bytes_of(slice.data, part));
            len += part;
        }
    }
    return bytes_of(room, len);
}

/* Advances the waiting sends by `count` bytes, which were just encrypted into one block. Sends that
 * are now fully encrypted move to the block's list. */
static void move_ends(struct conn_sealed *sealed, size_t count, struct parcel *parcel)
{
    sealed->unsealed -= count;
    while (!list_empty(&sealed->waiting)) {
        struct tcp_send_req *req = CONTAINER_OF(sealed->waiting.next, struct tcp_send_req, link);
        count -= tcp_send_advance(req, count);
        if (req->left > 0) {
            break;
        }
        list_move_back(&parcel->ends, &req->link);
    }
    CHECK(count == 0);
}

static void seal(struct conn_sealed *sealed)
{
    uint8_t room[TOGETHER_BYTES];
    struct parcel *parcel = mem_alloc(sizeof(*parcel));
    parcel->sealed = sealed;
    list_init(&parcel->ends);
    buf_init(&parcel->bytes, SIZE_MAX / 2);
    do {
        struct bytes plain = {0};
        if (tls_is_open(sealed->tls)) {
            plain = next_plain(sealed, room);
        }
        parcel->err = tls_write(sealed->tls, plain, &parcel->bytes);
        move_ends(sealed, plain.len, parcel);
    } while (parcel->err == ERR_OK && sealed->unsealed > 0 && tls_is_open(sealed->tls) &&
             parcel->bytes.len < PARCEL_BYTES);
    parcel->iov = (struct iovec){parcel->bytes.data, parcel->bytes.len};
    tcp_send(&sealed->conn->tcp, &parcel->req, &parcel->iov, 1, parcel_on_sent);
}

static bool may_seal(const struct conn_sealed *sealed)
{
    return tls_has_pending(sealed->tls) ||
           (tls_is_open(sealed->tls) && !list_empty(&sealed->waiting) &&
            tcp_unsent(&sealed->conn->tcp) < PARCEL_BYTES);
}

static void seal_all(struct conn_sealed *sealed)
{
    struct tcp_conn *tcp = &sealed->conn->tcp;
    if (tcp_is_closing(tcp)) {
        return;
    }
    while (may_seal(sealed)) {
        seal(sealed);
    }
    if (sealed->shut && !sealed->said_end && list_empty(&sealed->waiting) &&
        tls_is_open(sealed->tls)) {
        sealed->said_end = true;
        tls_end(sealed->tls);
        seal(sealed);
        tcp_shutdown(tcp);
    }
}

/* Sends pending TLS protocol data directly, bypassing the send queue. The connection may be closed
 * at any moment, and a queued send that has not started would then be dropped. */
static void say_at_once(struct conn_sealed *sealed)
{
    struct tcp_conn *tcp = &sealed->conn->tcp;
    if (tls_has_pending(sealed->tls) && tcp_unsent(tcp) == 0) {
        struct buf word;
        buf_init(&word, TLS_PENDING_BYTES_MAX);
        if (tls_write(sealed->tls, (struct bytes){0}, &word) == ERR_OK) {
            tcp_say_last(tcp, buf_bytes(&word));
        }
        buf_done(&word);
    }
}

/* ---- decrypting received data ---------------------------------------------------------------- */

static void end_connect(struct conn_sealed *sealed, enum err err)
{
    struct conn *conn = sealed->conn;
    if (!sealed->connecting) {
        return;
    }
    sealed->connecting = false;
    sealed->recv_ended |= err != ERR_OK;
    loop_timer_cancel(conn->tcp.loop, &sealed->timer);
    conn->on_connect(conn, err);
    if (err != ERR_OK) {
        fail_sends(sealed, err);
    }
}

static void tell_end(struct conn_sealed *sealed)
{
    struct conn *conn = sealed->conn;
    if (sealed->end_due && sealed->recv_on && !conn_is_closing(conn)) {
        sealed->end_due = false;
        sealed->recv_on = false;
        conn->on_recv(conn, sealed->recv_err, (struct bytes){0});
    }
}

static void end_recv(struct conn_sealed *sealed, enum err err)
{
    if (sealed->recv_ended) {
        return;
    }
    sealed->recv_ended = true;
    sealed->recv_err = err;
    if (err != ERR_OK) {
        say_at_once(sealed);
    }
    if (sealed->connecting) {
        end_connect(sealed, err);
        return;
    }
    sealed->end_due = true;
    tell_end(sealed);
}

static bool wants_wire(const struct conn_sealed *sealed)
{
    return !conn_is_closing(sealed->conn) && !sealed->recv_ended &&
           (sealed->recv_on || !tls_is_open(sealed->tls));
}

/* Feeds `wire` to the TLS session, and continues the handshake or delivers plaintext for as long as
 * input is wanted. Returns the bytes that were not consumed. */
static struct bytes open_wire(struct conn_sealed *sealed, struct bytes wire)
{
    struct conn *conn = sealed->conn;
    struct err_note note;
    enum err err = ERR_OK;
    tls_feed(sealed->tls, wire);
    while (err == ERR_OK && wants_wire(sealed)) {
        struct bytes plain = {0};
        if (tls_is_open(sealed->tls)) {
            err = tls_read(sealed->tls, &plain, &note);
            if (err == ERR_OK) {
                conn->on_recv(conn, ERR_OK, plain);
            }
        } else {
            err = tls_shake(sealed->tls, &note);
            if (err == ERR_OK) {
                end_connect(sealed, ERR_OK);
            }
        }
    }
    struct bytes rest = tls_unread(sealed->tls);
    if (err == ERR_CLOSED) {
        end_recv(sealed, ERR_OK);
    } else if (err != ERR_OK && err != ERR_INCOMPLETE) {
        end_recv(sealed, err);
    }
    return rest;
}

/* Encrypts what can be sent, and starts or stops receiving from TCP as needed. Call this after any
 * change of state. */
static void settle(struct conn_sealed *sealed)
{
    struct tcp_conn *tcp = &sealed->conn->tcp;
    if (tcp_is_closing(tcp)) {
        return;
    }
    seal_all(sealed);
    if (wants_wire(sealed) && sealed->held.len == 0) {
        tcp_recv_start(tcp, wire_on_recv);
    } else {
        tcp_recv_stop(tcp);
    }
}

static void wire_on_recv(struct tcp_conn *tcp, enum err err, struct bytes wire)
{
    struct conn_sealed *sealed = CONTAINER_OF(tcp, struct conn, tcp)->sealed;
    if (err != ERR_OK || wire.len == 0) {
        end_recv(sealed, err == ERR_OK ? ERR_CLOSED : err);
    } else {
        sealed->delivering = true;
        err = buf_append(&sealed->held, open_wire(sealed, wire));
        CHECK(err == ERR_OK); /* `held` gets at most the bytes of one receive */
        if (!tcp_is_closing(tcp) && tls_awaits_more(sealed->tls)) {
            tcp_recv_awaits_more(tcp);
        }
        sealed->delivering = false;
    }
    settle(sealed);
}

static void run_work(struct loop_call *call)
{
    struct conn_sealed *sealed = CONTAINER_OF(call, struct conn_sealed, work);
    tell_sent(&sealed->refused, sealed->send_err == ERR_OK ? ERR_CLOSED : sealed->send_err);
    if (sealed->held.len > 0 && wants_wire(sealed)) {
        struct bytes rest = open_wire(sealed, buf_bytes(&sealed->held));
        buf_consume(&sealed->held, sealed->held.len - rest.len);
        if (sealed->held.len == 0) {
            buf_recycle(&sealed->held, 0);
        }
    }
    tell_end(sealed);
    settle(sealed);
}

static void work_soon(struct conn_sealed *sealed)
{
    if (!conn_is_closing(sealed->conn)) {
        loop_defer(sealed->conn->tcp.loop, &sealed->work, run_work);
    }
}

/* ---- functions called by conn.c -------------------------------------------------------------- */

static struct conn_sealed *sealed_new(struct conn *conn, struct tls *tls)
{
    struct conn_sealed *sealed = mem_alloc(sizeof(*sealed));
    sealed->conn = conn;
    sealed->tls = tls;
    list_init(&sealed->waiting);
    list_init(&sealed->refused);
    list_init(&sealed->work.link);
    buf_init(&sealed->held, SIZE_MAX / 2);
    conn->sealed = sealed;
    return sealed;
}

void sealed_open(struct conn *conn, struct tls *tls)
{
    (void)sealed_new(conn, tls);
    tcp_recv_start(&conn->tcp, wire_on_recv);
}

static void on_timer(struct loop_timer *timer)
{
    end_recv(CONTAINER_OF(timer, struct conn_sealed, timer), ERR_TIMEOUT);
}

/* Starts the handshake, in which the client sends first. Retries shortly if the session is still
 * waiting for the system's CA certificates. */
static void begin(struct conn_sealed *sealed)
{
    struct loop *loop = sealed->conn->tcp.loop;
    (void)open_wire(sealed, (struct bytes){0});
    if (tls_waits(sealed->tls)) {
        loop_timer_after(loop, &sealed->again, AGAIN_TIME, on_again);
    }
    settle(sealed);
}

static void on_again(struct loop_timer *timer)
{
    struct conn_sealed *sealed = CONTAINER_OF(timer, struct conn_sealed, again);
    begin(sealed);
    work_soon(sealed); /* process data that arrived before the handshake could start */
}

void sealed_secure(struct conn *conn, struct tls *tls, struct bytes rest)
{
    struct conn_sealed *sealed = sealed_new(conn, tls);
    /* `rest` has at most the bytes of one receive */
    CHECK_OK(buf_append(&sealed->held, rest));
    sealed->recv_on = true;
    if (rest.len == 0) {
        begin(sealed);
    } else {
        settle(sealed);
    }
    work_soon(sealed);
}

static void wire_on_connect(struct tcp_conn *tcp, enum err err)
{
    struct conn_sealed *sealed = CONTAINER_OF(tcp, struct conn, tcp)->sealed;
    if (err != ERR_OK) {
        end_connect(sealed, err);
        return;
    }
    begin(sealed);
}

void sealed_connect(struct conn *conn, struct loop *loop, const struct net_addr *addr,
                    struct tls *tls, clk_ns timeout)
{
    struct conn_sealed *sealed = sealed_new(conn, tls);
    sealed->connecting = true;
    tcp_connect(&conn->tcp, loop, addr, timeout, wire_on_connect);
    if (timeout < CLK_NEVER - loop_now(loop)) {
        loop_timer_after(loop, &sealed->timer, timeout, on_timer);
    }
}

void sealed_recv_start(struct conn *conn)
{
    conn->sealed->recv_on = true;
    work_soon(conn->sealed);
}

void sealed_recv_stop(struct conn *conn)
{
    conn->sealed->recv_on = false;
    if (tls_is_open(conn->sealed->tls)) {
        tcp_recv_stop(&conn->tcp);
    }
}

void sealed_recv_awaits_more(struct conn *conn)
{
    if (conn->sealed->delivering) {
        tcp_recv_awaits_more(&conn->tcp);
    }
}

void sealed_send(struct conn *conn, struct tcp_send_req *req)
{
    struct conn_sealed *sealed = conn->sealed;
    if (sealed->shut || sealed->send_err != ERR_OK) {
        list_push_back(&sealed->refused, &req->link);
        work_soon(sealed);
        return;
    }
    list_push_back(&sealed->waiting, &req->link);
    sealed->unsealed += req->left;
    seal_all(sealed);
}

void sealed_keep_apart(struct conn *conn, size_t (*first_len)(struct bytes plain))
{
    conn->sealed->first_len = first_len;
}

size_t conn_sealed_unsent(const struct conn *conn)
{
    return conn->sealed->unsealed;
}

void sealed_shutdown(struct conn *conn)
{
    conn->sealed->shut = true;
    seal_all(conn->sealed);
}

void conn_shutdown_then(struct conn *conn, void (*on_said)(struct conn *conn))
{
    if (conn->sealed != NULL) {
        conn->sealed->on_said = on_said;
    }
    conn_shutdown(conn);
}

const struct tls *sealed_tls(const struct conn *conn)
{
    return conn->sealed->tls;
}

/* ---- closing --------------------------------------------------------------------------------- */

void sealed_end(struct conn *conn, bool politely)
{
    struct conn_sealed *sealed = conn->sealed;
    loop_timer_cancel(conn->tcp.loop, &sealed->timer);
    loop_timer_cancel(conn->tcp.loop, &sealed->again);
    loop_call_cancel(&sealed->work);
    if (!politely) {
        return;
    }
    /* Do not send close_notify after an error or if data is dropped, so that the peer can detect
     * the truncation. */
    if (sealed->recv_err == ERR_OK && list_empty(&sealed->waiting)) {
        tls_end(sealed->tls);
    }
    say_at_once(sealed);
}

void sealed_free(struct conn *conn)
{
    struct conn_sealed *sealed = conn->sealed;
    end_connect(sealed, ERR_CANCELED);
    while (!list_empty(&sealed->waiting) || !list_empty(&sealed->refused)) {
        tell_sent(&sealed->waiting, ERR_CANCELED);
        tell_sent(&sealed->refused, ERR_CANCELED);
    }
    tls_free(sealed->tls);
    buf_done(&sealed->held);
    mem_free(sealed);
    conn->sealed = NULL;
}
