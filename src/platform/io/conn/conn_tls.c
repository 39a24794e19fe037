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

#define HANDSHAKE_RETRY_DELAY CLK_MS(5)

enum {
    COALESCE_BYTES = 8 * 1024, /* slices shorter than this are combined into one TLS record */
    ENCRYPTED_SEND_BYTES = 128 * 1024 /* eight maximum-size TLS records (RFC 8446, section 5.1) */
};

/* The TLS state of one connection, from the start of the handshake until TCP has closed. */
struct conn_tls_state {
    struct conn *conn;
    struct tls *tls;
    struct list waiting; /* struct tcp_send_req that are not fully encrypted yet, oldest first */
    struct list refused; /* sends submitted after sending had become impossible */
    size_t unencrypted;  /* unencrypted bytes in `waiting` */
    size_t (*first_len)(struct bytes plain);
    void (*on_shutdown_sent)(struct conn *conn); /* see conn_shutdown_then */
    struct buf held;
    struct loop_call deferred;
    struct loop_timer timer; /* handshake timeout, for outgoing connections */
    struct loop_timer retry; /* retries the start of the handshake while tls_waits is true */
    enum err send_err;
    enum err recv_err; /* valid once recv_ended is set */
    bool connecting;   /* on_connect still has to be called */
    bool recv_on;      /* the caller has enabled receiving */
    bool recv_ended;
    bool end_due;    /* the end of the stream has not been reported to the caller yet */
    bool delivering; /* true while TCP's on_recv callback is running */
    bool shut;       /* nothing more will be sent */
    bool sent_close_notify;
};

/* A block of encrypted bytes that is being sent over TCP. */
struct encrypted_send {
    struct tcp_send_req req;
    struct iovec iov;
    struct conn_tls_state *state;
    struct list completed; /* struct tcp_send_req whose last byte is in this block */
    struct buf bytes;
    enum err err;
};

static void on_ciphertext_received(struct tcp_conn *tcp, enum err err, struct bytes wire);
static void flush_waiting_sends(struct conn_tls_state *state);
static void on_handshake_retry(struct loop_timer *timer);

/* ---- completing sends ------------------------------------------------------------------------ */

static void complete_sends(struct list *sends, enum err err)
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

static void fail_sends(struct conn_tls_state *state, enum err err)
{
    if (state->send_err == ERR_OK) {
        state->send_err = err;
    }
    state->unencrypted = 0;
    complete_sends(&state->waiting, err);
}

static void on_encrypted_sent(struct tcp_send_req *req, enum err err)
{
    struct encrypted_send *encrypted = CONTAINER_OF(req, struct encrypted_send, req);
    struct conn_tls_state *state = encrypted->state;
    err = encrypted->err != ERR_OK ? encrypted->err : err;
    buf_done(&encrypted->bytes);
    complete_sends(&encrypted->completed, err);
    mem_free(encrypted);
    if (err != ERR_OK) {
        fail_sends(state, err);
    }
    flush_waiting_sends(state);
    if (state->on_shutdown_sent != NULL && state->sent_close_notify &&
        !conn_is_closing(state->conn) && conn_unsent(state->conn) == 0) {
        state->on_shutdown_sent(state->conn);
    }
}

/* ---- encrypting ------------------------------------------------------------------------------ */

/* Returns the plaintext for the next TLS records. A long slice is returned in place; short slices
 * are copied together into `scratch`. */
static struct bytes next_plaintext(const struct conn_tls_state *state,
                                   uint8_t scratch[COALESCE_BYTES])
{
    size_t len = 0;
    LIST_FOREACH_ENTRY (const struct tcp_send_req, req, &state->waiting, link) {
        for (int i = 0; i < req->iov_count && len < COALESCE_BYTES; i++) {
            struct bytes slice = bytes_of(req->iov[i].iov_base, req->iov[i].iov_len);
            if (len == 0 && slice.len > 0 && state->first_len != NULL) {
                return bytes_of(slice.data, state->first_len(slice));
            }
            if (len == 0 && slice.len >= COALESCE_BYTES) {
                return bytes_of(slice.data, slice.len < ENCRYPTED_SEND_BYTES
                                                ? slice.len
                                                : ENCRYPTED_SEND_BYTES);
            }
            size_t part = slice.len < COALESCE_BYTES - len ? slice.len : COALESCE_BYTES - len;
            bytes_copy(scratch + len, bytes_of(slice.data, part));
            len += part;
        }
    }
    return bytes_of(scratch, len);
}

/* Advances the waiting sends by `count` bytes, which were just encrypted into one block. Sends that
 * are now fully encrypted move to the block's list. */
static void advance_waiting_sends(struct conn_tls_state *state, size_t count,
                                  struct encrypted_send *encrypted)
{
    state->unencrypted -= count;
    while (!list_empty(&state->waiting)) {
        struct tcp_send_req *req = CONTAINER_OF(state->waiting.next, struct tcp_send_req, link);
        count -= tcp_send_advance(req, count);
        if (req->left > 0) {
            break;
        }
        list_move_to_tail(&encrypted->completed, &req->link);
    }
    CHECK(count == 0);
}

static void encrypt_and_send(struct conn_tls_state *state)
{
    uint8_t scratch[COALESCE_BYTES];
    struct encrypted_send *encrypted = mem_alloc(sizeof(*encrypted));
    encrypted->state = state;
    list_init(&encrypted->completed);
    buf_init(&encrypted->bytes, SIZE_MAX / 2);
    do {
        struct bytes plain = {0};
        if (tls_is_open(state->tls)) {
            plain = next_plaintext(state, scratch);
        }
        encrypted->err = tls_write(state->tls, plain, &encrypted->bytes);
        advance_waiting_sends(state, plain.len, encrypted);
    } while (encrypted->err == ERR_OK && state->unencrypted > 0 && tls_is_open(state->tls) &&
             encrypted->bytes.len < ENCRYPTED_SEND_BYTES);
    encrypted->iov = (struct iovec){encrypted->bytes.data, encrypted->bytes.len};
    tcp_send(&state->conn->tcp, &encrypted->req, &encrypted->iov, 1, on_encrypted_sent);
}

static bool can_encrypt_more(const struct conn_tls_state *state)
{
    return tls_has_pending(state->tls) ||
           (tls_is_open(state->tls) && !list_empty(&state->waiting) &&
            tcp_unsent(&state->conn->tcp) < ENCRYPTED_SEND_BYTES);
}

static void flush_waiting_sends(struct conn_tls_state *state)
{
    struct tcp_conn *tcp = &state->conn->tcp;
    if (tcp_is_closing(tcp)) {
        return;
    }
    while (can_encrypt_more(state)) {
        encrypt_and_send(state);
    }
    if (state->shut && !state->sent_close_notify && list_empty(&state->waiting) &&
        tls_is_open(state->tls)) {
        state->sent_close_notify = true;
        tls_end(state->tls);
        encrypt_and_send(state);
        tcp_shutdown(tcp);
    }
}

/* Sends pending TLS protocol data directly, bypassing the send queue. The connection may be closed
 * at any moment, and a queued send that has not started would then be dropped. */
static void send_pending_records_now(struct conn_tls_state *state)
{
    struct tcp_conn *tcp = &state->conn->tcp;
    if (tls_has_pending(state->tls) && tcp_unsent(tcp) == 0) {
        struct buf record;
        buf_init(&record, TLS_PENDING_BYTES_MAX);
        if (tls_write(state->tls, (struct bytes){0}, &record) == ERR_OK) {
            tcp_say_last(tcp, buf_bytes(&record));
        }
        buf_done(&record);
    }
}

/* ---- decrypting received data ---------------------------------------------------------------- */

static void complete_connect(struct conn_tls_state *state, enum err err)
{
    struct conn *conn = state->conn;
    if (!state->connecting) {
        return;
    }
    state->connecting = false;
    state->recv_ended |= err != ERR_OK;
    loop_timer_cancel(conn->tcp.loop, &state->timer);
    conn->on_connect(conn, err);
    if (err != ERR_OK) {
        fail_sends(state, err);
    }
}

static void report_end_of_stream(struct conn_tls_state *state)
{
    struct conn *conn = state->conn;
    if (state->end_due && state->recv_on && !conn_is_closing(conn)) {
        state->end_due = false;
        state->recv_on = false;
        conn->on_recv(conn, state->recv_err, (struct bytes){0});
    }
}

static void finish_receiving(struct conn_tls_state *state, enum err err)
{
    if (state->recv_ended) {
        return;
    }
    state->recv_ended = true;
    state->recv_err = err;
    if (err != ERR_OK) {
        send_pending_records_now(state);
    }
    if (state->connecting) {
        complete_connect(state, err);
        return;
    }
    state->end_due = true;
    report_end_of_stream(state);
}

static bool needs_ciphertext(const struct conn_tls_state *state)
{
    return !conn_is_closing(state->conn) && !state->recv_ended &&
           (state->recv_on || !tls_is_open(state->tls));
}

/* Feeds `wire` to the TLS session, and continues the handshake or delivers plaintext for as long as
 * input is wanted. Returns the bytes that were not consumed. */
static struct bytes decrypt_input(struct conn_tls_state *state, struct bytes wire)
{
    struct conn *conn = state->conn;
    struct err_note note;
    enum err err = ERR_OK;
    tls_feed(state->tls, wire);
    while (err == ERR_OK && needs_ciphertext(state)) {
        struct bytes plain = {0};
        if (tls_is_open(state->tls)) {
            err = tls_read(state->tls, &plain, &note);
            if (err == ERR_OK) {
                conn->on_recv(conn, ERR_OK, plain);
            }
        } else {
            err = tls_shake(state->tls, &note);
            if (err == ERR_OK) {
                complete_connect(state, ERR_OK);
            }
        }
    }
    struct bytes rest = tls_unread(state->tls);
    if (err == ERR_CLOSED) {
        finish_receiving(state, ERR_OK);
    } else if (err != ERR_OK && err != ERR_INCOMPLETE) {
        finish_receiving(state, err);
    }
    return rest;
}

/* Encrypts what can be sent, and starts or stops receiving from TCP as needed. Call this after any
 * change of state. */
static void flush_sends_and_update_recv(struct conn_tls_state *state)
{
    struct tcp_conn *tcp = &state->conn->tcp;
    if (tcp_is_closing(tcp)) {
        return;
    }
    flush_waiting_sends(state);
    if (needs_ciphertext(state) && state->held.len == 0) {
        tcp_recv_start(tcp, on_ciphertext_received);
    } else {
        tcp_recv_stop(tcp);
    }
}

static void on_ciphertext_received(struct tcp_conn *tcp, enum err err, struct bytes wire)
{
    struct conn_tls_state *state = CONTAINER_OF(tcp, struct conn, tcp)->tls_state;
    if (err != ERR_OK || wire.len == 0) {
        finish_receiving(state, err == ERR_OK ? ERR_CLOSED : err);
    } else {
        state->delivering = true;
        err = buf_append(&state->held, decrypt_input(state, wire));
        CHECK(err == ERR_OK); /* `held` gets at most the bytes of one receive */
        if (!tcp_is_closing(tcp) && tls_awaits_more(state->tls)) {
            tcp_recv_awaits_more(tcp);
        }
        state->delivering = false;
    }
    flush_sends_and_update_recv(state);
}

static void run_deferred_io(struct loop_call *call)
{
    struct conn_tls_state *state = CONTAINER_OF(call, struct conn_tls_state, deferred);
    complete_sends(&state->refused, state->send_err == ERR_OK ? ERR_CLOSED : state->send_err);
    if (state->held.len > 0 && needs_ciphertext(state)) {
        struct bytes rest = decrypt_input(state, buf_bytes(&state->held));
        buf_consume(&state->held, state->held.len - rest.len);
        if (state->held.len == 0) {
            buf_recycle(&state->held, 0);
        }
    }
    report_end_of_stream(state);
    flush_sends_and_update_recv(state);
}

static void schedule_deferred_io(struct conn_tls_state *state)
{
    if (!conn_is_closing(state->conn)) {
        loop_defer(state->conn->tcp.loop, &state->deferred, run_deferred_io);
    }
}

/* ---- functions called by conn.c -------------------------------------------------------------- */

static struct conn_tls_state *conn_tls_new(struct conn *conn, struct tls *tls)
{
    struct conn_tls_state *state = mem_alloc(sizeof(*state));
    state->conn = conn;
    state->tls = tls;
    list_init(&state->waiting);
    list_init(&state->refused);
    list_init(&state->deferred.link);
    buf_init(&state->held, SIZE_MAX / 2);
    conn->tls_state = state;
    return state;
}

void conn_tls_open(struct conn *conn, struct tls *tls)
{
    (void)conn_tls_new(conn, tls);
    tcp_recv_start(&conn->tcp, on_ciphertext_received);
}

static void on_handshake_timeout(struct loop_timer *timer)
{
    finish_receiving(CONTAINER_OF(timer, struct conn_tls_state, timer), ERR_TIMEOUT);
}

/* Starts the handshake, in which the client sends first. Retries shortly if the session is still
 * waiting for the system's CA certificates. */
static void start_handshake(struct conn_tls_state *state)
{
    struct loop *loop = state->conn->tcp.loop;
    (void)decrypt_input(state, (struct bytes){0});
    if (tls_waits(state->tls)) {
        loop_timer_after(loop, &state->retry, HANDSHAKE_RETRY_DELAY, on_handshake_retry);
    }
    flush_sends_and_update_recv(state);
}

static void on_handshake_retry(struct loop_timer *timer)
{
    struct conn_tls_state *state = CONTAINER_OF(timer, struct conn_tls_state, retry);
    start_handshake(state);
    schedule_deferred_io(state); /* process data that arrived before the handshake could start */
}

void conn_tls_upgrade(struct conn *conn, struct tls *tls, struct bytes rest)
{
    struct conn_tls_state *state = conn_tls_new(conn, tls);
    /* `rest` has at most the bytes of one receive */
    CHECK_OK(buf_append(&state->held, rest));
    state->recv_on = true;
    if (rest.len == 0) {
        start_handshake(state);
    } else {
        flush_sends_and_update_recv(state);
    }
    schedule_deferred_io(state);
}

static void on_tcp_connected(struct tcp_conn *tcp, enum err err)
{
    struct conn_tls_state *state = CONTAINER_OF(tcp, struct conn, tcp)->tls_state;
    if (err != ERR_OK) {
        complete_connect(state, err);
        return;
    }
    start_handshake(state);
}

void conn_tls_connect(struct conn *conn, struct loop *loop, const struct net_addr *addr,
                      struct tls *tls, clk_ns timeout)
{
    struct conn_tls_state *state = conn_tls_new(conn, tls);
    state->connecting = true;
    tcp_connect(&conn->tcp, loop, addr, timeout, on_tcp_connected);
    if (timeout < CLK_NEVER - loop_now(loop)) {
        loop_timer_after(loop, &state->timer, timeout, on_handshake_timeout);
    }
}

void conn_tls_recv_start(struct conn *conn)
{
    conn->tls_state->recv_on = true;
    schedule_deferred_io(conn->tls_state);
}

void conn_tls_recv_stop(struct conn *conn)
{
    conn->tls_state->recv_on = false;
    if (tls_is_open(conn->tls_state->tls)) {
        tcp_recv_stop(&conn->tcp);
    }
}

void conn_tls_recv_awaits_more(struct conn *conn)
{
    if (conn->tls_state->delivering) {
        tcp_recv_awaits_more(&conn->tcp);
    }
}

void conn_tls_send(struct conn *conn, struct tcp_send_req *req)
{
    struct conn_tls_state *state = conn->tls_state;
    if (state->shut || state->send_err != ERR_OK) {
        list_push_back(&state->refused, &req->link);
        schedule_deferred_io(state);
        return;
    }
    list_push_back(&state->waiting, &req->link);
    state->unencrypted += req->left;
    flush_waiting_sends(state);
}

void conn_tls_set_record_splitter(struct conn *conn, size_t (*first_len)(struct bytes plain))
{
    conn->tls_state->first_len = first_len;
}

size_t conn_tls_unsent(const struct conn *conn)
{
    return conn->tls_state->unencrypted;
}

void conn_tls_shutdown(struct conn *conn)
{
    conn->tls_state->shut = true;
    flush_waiting_sends(conn->tls_state);
}

void conn_shutdown_then(struct conn *conn, void (*on_shutdown_sent)(struct conn *conn))
{
    if (conn->tls_state != NULL) {
        conn->tls_state->on_shutdown_sent = on_shutdown_sent;
    }
    conn_shutdown(conn);
}

const struct tls *conn_tls_session(const struct conn *conn)
{
    return conn->tls_state->tls;
}

/* ---- closing --------------------------------------------------------------------------------- */

void conn_tls_prepare_close(struct conn *conn, bool sends_close_notify)
{
    struct conn_tls_state *state = conn->tls_state;
    loop_timer_cancel(conn->tcp.loop, &state->timer);
    loop_timer_cancel(conn->tcp.loop, &state->retry);
    loop_call_cancel(&state->deferred);
    if (!sends_close_notify) {
        return;
    }
    /* Do not send close_notify after an error or if data is dropped, so that the peer can detect
     * the truncation. */
    if (state->recv_err == ERR_OK && list_empty(&state->waiting)) {
        tls_end(state->tls);
    }
    send_pending_records_now(state);
}

void conn_tls_free(struct conn *conn)
{
    struct conn_tls_state *state = conn->tls_state;
    complete_connect(state, ERR_CANCELED);
    while (!list_empty(&state->waiting) || !list_empty(&state->refused)) {
        complete_sends(&state->waiting, ERR_CANCELED);
        complete_sends(&state->refused, ERR_CANCELED);
    }
    tls_free(state->tls);
    buf_done(&state->held);
    mem_free(state);
    conn->tls_state = NULL;
}
