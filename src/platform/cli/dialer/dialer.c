/* Implements the buffered connection of a blocking client on top of a private event loop. */
#include "dialer/dialer.h"

#include "mem/mem.h"

enum {
    OUT_MAX = 256 * 1024 * 1024, /* output buffer limit, for pipelined requests */
    /* extra input space for what one loop iteration may receive beyond `unread_max` */
    IN_SLACK = 16 * 1024 * 1024
};

/* A connection with its private loop and buffers. One thread uses it at a time. */
struct dialer {
    struct loop *loop; /* NULL until the first dial */
    struct conn conn;
    bool is_open; /* `conn` is in use by the event loop */
    bool is_connected;
    enum err failed;
    struct loop_watch stop;
    bool is_watching; /* `stop` is in use by the event loop */
    bool is_stopped;
    struct buf out;
    struct buf sending; /* data being sent; empty if no send is in progress */
    struct iovec iov;
    struct tcp_send_req send;
    struct buf in;
    size_t taken; /* bytes at the start of `in` that the caller has consumed */
};

static void dialer_on_connect(struct conn *conn, enum err err)
{
    struct dialer *d = CONTAINER_OF(conn, struct dialer, conn);
    d->is_connected = err == ERR_OK;
    d->failed = err;
}

static void dialer_on_recv(struct conn *conn, enum err err, struct bytes data)
{
    struct dialer *d = CONTAINER_OF(conn, struct dialer, conn);
    if (err == ERR_OK) {
        err = data.len == 0 ? ERR_CLOSED : buf_append(&d->in, data);
    }
    if (err != ERR_OK) {
        d->failed = err;
        conn_recv_stop(conn);
    }
}

/* Handles a completed send. Send errors are ignored because the receive path reports the failure,
 * and the server's final message may still arrive. */
static void dialer_on_sent(struct tcp_send_req *req, enum err err)
{
    (void)err;
    buf_clear(&CONTAINER_OF(req, struct dialer, send)->sending);
}

static void dialer_on_closed(struct conn *conn)
{
    CONTAINER_OF(conn, struct dialer, conn)->is_open = false;
}

static void on_stop_fd_readable(struct loop_watch *watch, enum err err)
{
    struct dialer *d = CONTAINER_OF(watch, struct dialer, stop);
    d->is_stopped = true;
    d->is_watching = err == ERR_OK;
}

struct dialer *dialer_new(size_t unread_max)
{
    struct dialer *d = mem_alloc(sizeof(*d));
    buf_init(&d->out, OUT_MAX);
    buf_init(&d->sending, OUT_MAX);
    buf_init(&d->in, unread_max + IN_SLACK);
    return d;
}

void dialer_free(struct dialer *d)
{
    dialer_drop(d);
    dialer_stop_on(d, -1);
    loop_free(d->loop);
    buf_done(&d->out);
    buf_done(&d->sending);
    buf_done(&d->in);
    mem_free(d);
}

void dialer_stop_on(struct dialer *d, int fd)
{
    if (d->is_watching) {
        loop_watch_stop(&d->stop);
    }
    while (d->is_watching) {
        loop_turn(d->loop, CLK_NEVER);
    }
    d->is_stopped = false;
    if (fd >= 0) {
        CHECK(d->loop != NULL);
        d->is_watching = true;
        loop_watch_start(d->loop, &d->stop, fd, on_stop_fd_readable);
    }
}

enum err dialer_dial(struct dialer *d, const struct net_addr *to, clk_ns deadline)
{
    const struct loop_config config = {.backend = LOOP_BACKEND_EPOLL, .recv_chunks = 8};
    struct err_note note;
    if (d->loop == NULL) {
        TRY(loop_new(&config, &d->loop, &note));
    }
    dialer_drop(d);
    d->is_open = true;
    conn_connect(&d->conn, d->loop, to, NULL, CLK_NEVER, dialer_on_connect);
    enum err err = ERR_OK;
    while (err == ERR_OK && !d->is_connected) {
        err = dialer_wait(d, deadline);
    }
    if (err == ERR_OK) {
        conn_recv_start(&d->conn, dialer_on_recv);
    } else {
        dialer_drop(d);
    }
    return err;
}

bool dialer_is_up(const struct dialer *d)
{
    return d->is_connected && d->failed == ERR_OK;
}

void dialer_drop(struct dialer *d)
{
    if (d->is_open) {
        conn_close(&d->conn, dialer_on_closed);
    }
    while (d->is_open) {
        loop_turn(d->loop, CLK_NEVER);
    }
    d->is_connected = false;
    d->failed = ERR_OK;
    d->taken = 0;
    buf_clear(&d->in);
    buf_clear(&d->out);
}

void dialer_start_tls(struct dialer *d, struct tls *tls)
{
    d->taken = d->in.len;
    conn_start_tls(&d->conn, tls, (struct bytes){NULL, 0});
}

const struct tls *dialer_tls(const struct dialer *d)
{
    return d->is_open ? conn_tls(&d->conn) : NULL;
}

struct buf *dialer_out(struct dialer *d)
{
    return &d->out;
}

struct bytes dialer_unread(const struct dialer *d)
{
    return bytes_from(buf_bytes(&d->in), d->taken);
}

void dialer_take(struct dialer *d, size_t size)
{
    CHECK(size <= d->in.len - d->taken);
    d->taken += size;
}

enum err dialer_wait(struct dialer *d, clk_ns deadline)
{
    clk_ns now = loop_clock();
    if (d->is_stopped) {
        return ERR_CANCELED;
    }
    if (d->failed != ERR_OK) {
        return d->failed;
    }
    if (now >= deadline || d->loop == NULL) {
        return ERR_TIMEOUT;
    }
    if (d->is_connected && d->out.len > 0 && d->sending.len == 0) {
        struct buf empty = d->sending;
        d->sending = d->out;
        d->out = empty;
        d->iov = (struct iovec){d->sending.data, d->sending.len};
        conn_send(&d->conn, &d->send, &d->iov, 1, dialer_on_sent);
    }
    buf_consume(&d->in, d->taken);
    d->taken = 0;
    loop_turn(d->loop, deadline - now);
    return ERR_OK;
}

enum err dialer_rest(struct dialer *d, clk_ns until)
{
    enum err err = ERR_OK;
    while (err == ERR_OK) {
        err = dialer_wait(d, until);
    }
    return err;
}
