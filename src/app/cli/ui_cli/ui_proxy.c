/* Moves bytes between the connections of a browser and those to the node.
 *
 * Callbacks only record what has happened, and then call advance_session, which takes every step
 * that is possible. A request is never sent twice: only connecting is retried. */
#include "ui_cli/ui_proxy.h"

#include "conn/conn_origin.h"
#include "http1/http1_body.h"
#include "mem/mem.h"

#include <unistd.h>

#define CONNECT_PATIENCE CLK_S(10) /* enough to find another node, or for a node to restart */
#define CONNECT_PAUSE    CLK_MS(200)

enum {
    BACKLOG_BYTES = 256 * 1024,     /* unsent data at which the other side is no longer read */
    BUFFER_BYTES = 64 * 1024 * 1024 /* reached only by a response that is filtered */
};

enum ui_link_state {
    LINK_CLOSED,
    LINK_CONNECTING,
    LINK_OPEN,
    LINK_CLOSING
};

/* One of the two connections of a session. */
struct ui_link {
    struct conn conn;
    struct ui_session *session;
    enum ui_link_state state;
    struct buf queued;
    struct buf sending;
    struct iovec iov;
    struct tcp_send_req send;
};

enum ui_phase {
    PHASE_HEAD,
    PHASE_BODY,
    PHASE_WEBSOCKET,
    PHASE_FILTER, /* collecting the last response in `filtered` */
    PHASE_FLUSH,  /* sending the rest to the browser; the node is no longer needed */
    PHASE_LINGER  /* waiting for the browser to close, so that no reset discards the response */
};

struct ui_session {
    struct ui_proxy *proxy;
    struct list link;
    struct ui_link browser;
    struct ui_link node;
    enum ui_phase phase;
    struct buf input; /* from the browser, not parsed yet */
    struct buf filtered;
    struct http1_head head;
    struct http1_body body;
    bool is_write_pending; /* the node may have a write, and has not begun to respond */
    struct loop_timer pause;
    clk_ns connect_deadline;
    size_t attempts;
};

static void advance_session(struct ui_session *session);

/* ---- connections ----------------------------------------------------------------------------- */

static void on_link_closed(struct conn *conn)
{
    struct ui_link *link = CONTAINER_OF(conn, struct ui_link, conn);
    link->state = LINK_CLOSED;
    advance_session(link->session);
}

static void close_link(struct ui_link *link)
{
    if (link->state == LINK_CONNECTING || link->state == LINK_OPEN) {
        link->state = LINK_CLOSING;
        conn_close(&link->conn, on_link_closed);
    }
}

static void on_link_sent(struct tcp_send_req *request, enum err err)
{
    struct ui_link *link = CONTAINER_OF(request, struct ui_link, send);
    struct ui_session *session = link->session;
    buf_clear(&link->sending);
    /* A node that rejects an upload has still sent a response, so its link ends when reading
     * does. */
    if (err != ERR_OK && link == &session->browser) {
        close_link(link);
    }
    advance_session(session);
}

static void flush_link(struct ui_link *link)
{
    if (link->state == LINK_OPEN && link->sending.len == 0 && link->queued.len > 0) {
        const struct buf empty = link->sending;
        link->sending = link->queued;
        link->queued = empty;
        link->iov = (struct iovec){link->sending.data, link->sending.len};
        conn_send(&link->conn, &link->send, &link->iov, 1, on_link_sent);
    }
}

static void receive_unless_full(struct ui_link *from, const struct ui_link *to,
                                conn_recv_fn on_data)
{
    if (from->state == LINK_OPEN && to->queued.len < BACKLOG_BYTES) {
        conn_recv_start(&from->conn, on_data);
    } else if (from->state == LINK_OPEN) {
        conn_recv_stop(&from->conn);
    }
}

/* ---- the node -------------------------------------------------------------------------------- */

static void end_with_error(struct ui_session *session, uint16_t status, const char *text)
{
    ui_gate_write_error(&session->browser.queued, status, text);
    session->phase = PHASE_FLUSH;
}

/* Ends the session after the node's connection. A browser repeats any request for which a reused
 * connection has just closed, so a write gets a response instead. */
static void end_after_node(struct ui_session *session)
{
    if (session->phase < PHASE_FLUSH && session->is_write_pending) {
        end_with_error(session, 502,
                       "The connection to the node was lost. Check whether the change was applied "
                       "before you retry.");
    }
    session->phase = session->phase < PHASE_FLUSH ? PHASE_FLUSH : session->phase;
}

static void on_node_data(struct conn *conn, enum err err, struct bytes data)
{
    struct ui_session *session = CONTAINER_OF(conn, struct ui_session, node.conn);
    const bool is_filtered = session->phase == PHASE_FILTER;
    if (err == ERR_OK && data.len > 0) {
        session->is_write_pending = false;
        if (buf_append(is_filtered ? &session->filtered : &session->browser.queued, data) !=
            ERR_OK) {
            end_with_error(session, 502, "The node's response is too large.");
        }
    } else {
        if (is_filtered && err == ERR_OK) {
            ui_gate_hide_token(&session->proxy->gate, &session->filtered);
            (void)err_ignore(buf_append(&session->browser.queued, buf_bytes(&session->filtered)),
                             ERR_FULL);
        }
        end_after_node(session);
    }
    advance_session(session);
}

static void on_pause_over(struct loop_timer *timer)
{
    advance_session(CONTAINER_OF(timer, struct ui_session, pause));
}

static void on_node_connected(struct conn *conn, enum err err)
{
    struct ui_session *session = CONTAINER_OF(conn, struct ui_session, node.conn);
    struct loop *loop = session->proxy->loop;
    if (session->node.state != LINK_CONNECTING) {
        return;
    }
    if (err == ERR_OK) {
        session->node.state = LINK_OPEN;
    } else if (loop_now(loop) < session->connect_deadline) {
        close_link(&session->node);
        loop_timer_after(loop, &session->pause, CONNECT_PAUSE, on_pause_over);
    } else {
        struct err_note note = {{0}};
        const char *reason = conn_tls(conn) != NULL ? tls_reason(conn_tls(conn)) : "";
        (void)err_note_set(&note, err, "Cannot connect to %s (%s). Run \"flotilla status\".",
                           session->proxy->node.full_addr,
                           reason[0] != '\0' ? reason : err_name(err));
        end_with_error(session, 502, note.text);
    }
    advance_session(session);
}

static void connect_to_node(struct ui_session *session)
{
    struct ui_proxy *proxy = session->proxy;
    const struct reach *reach = &proxy->node.reach;
    struct tls *tls = NULL;
    if (proxy->tls != NULL &&
        tls_dial(proxy->tls, bytes_of_str(proxy->node.server_name), false, &tls) != ERR_OK) {
        end_with_error(session, 502, "The node's host name is invalid.");
        return;
    }
    if (session->attempts == 0) {
        session->connect_deadline = loop_now(proxy->loop) + CONNECT_PATIENCE;
    }
    const struct net_addr *addr =
        reach->count > 1 ? &reach->addrs[session->attempts % reach->count] : &proxy->node.addr;
    session->attempts++;
    session->node.state = LINK_CONNECTING;
    conn_connect(&session->node.conn, proxy->loop, addr, tls, CONNECT_PATIENCE / 2,
                 on_node_connected);
}

void ui_proxy_use_node(struct ui_proxy *proxy, const struct client *node)
{
    if (strcmp(proxy->node.full_addr, node->full_addr) == 0 &&
        net_addr_eq(&proxy->node.addr, &node->addr)) {
        return;
    }
    proxy->node = *node;
    for (struct list *at = proxy->sessions.next; at != &proxy->sessions; at = at->next) {
        struct ui_session *session = CONTAINER_OF(at, struct ui_session, link);
        if (session->node.state == LINK_OPEN) {
            end_after_node(session);
        }
        close_link(&session->node);
    }
}

/* ---- the browser ----------------------------------------------------------------------------- */

/* Other users can read the link in the arguments of the browser's process. A peer in another
 * network namespace, such as the host of a virtual machine, has no user here. */
static bool is_own_user(const struct ui_session *session)
{
    struct conn_origin origin = {0};
    const enum err err = conn_find_origin(&session->browser.conn, &origin);
    if (err == ERR_NOT_FOUND) {
        return !conn_origin_may_be_forgotten(&session->browser.conn);
    }
    return err == ERR_OK && origin.inode != 0 &&
           (origin.uid == 0 || origin.uid == getuid() ||
            origin.uid == session->proxy->invoking_uid);
}

static void begin_request(struct ui_session *session)
{
    struct ui_proxy *proxy = session->proxy;
    const struct http1_head *head = &session->head;
    const char *scheme_end = strstr(proxy->node.full_addr, "://");
    const struct ui_request request = {head, session->input.data,
                                       scheme_end != NULL ? scheme_end + 3 : proxy->node.full_addr,
                                       loop_now(proxy->loop)};
    struct buf output;
    buf_init(&output, BUFFER_BYTES);
    const enum ui_verdict verdict = ui_gate_decide(&proxy->gate, &request, &output);
    struct ui_link *to = verdict == UI_RESPOND ? &session->browser : &session->node;
    CHECK_OK(buf_append(&to->queued, buf_bytes(&output)));
    buf_done(&output);
    session->is_write_pending = !http1_method_is_safe((enum http1_method)head->method);
    http1_body_init(&session->body, head, &HTTP1_LIMITS_DEFAULT);
    session->phase = verdict == UI_RESPOND                      ? PHASE_FLUSH
                     : verdict == UI_FORWARD_AND_FILTER         ? PHASE_FILTER
                     : head->upgrade == HTTP1_UPGRADE_WEBSOCKET ? PHASE_WEBSOCKET
                                                                : PHASE_BODY;
}

/* Returns the number of input bytes that it has consumed. */
static size_t read_head(struct ui_session *session)
{
    struct http1_head *head = &session->head;
    const enum err err = http1_head_parse(head, session->input.data, session->input.len);
    if (err == ERR_INCOMPLETE) {
        return 0;
    }
    if (err != ERR_OK) {
        const enum http1_reason reason = (enum http1_reason)head->reason;
        end_with_error(session, http1_reason_status(reason), http1_reason_text(reason));
    } else if (session->attempts == 0 && !is_own_user(session)) {
        end_with_error(session, 403, "Only the user who runs \"flotilla ui\" may use this proxy.");
    } else {
        begin_request(session);
    }
    return head->head_len;
}

/* Forwards a part of a request's body with its framing, or the bytes of a WebSocket. Returns the
 * number of input bytes that it has consumed. */
static size_t read_body(struct ui_session *session)
{
    struct bytes content;
    size_t consumed = session->input.len;
    if (session->phase == PHASE_BODY && http1_body_feed(&session->body, buf_bytes(&session->input),
                                                        &consumed, &content) != ERR_OK) {
        end_with_error(session, 400, "The request's body is malformed.");
        return 0;
    }
    CHECK_OK(buf_append(&session->node.queued, bytes_of(session->input.data, consumed)));
    return consumed;
}

static void on_browser_data(struct conn *conn, enum err err, struct bytes data)
{
    struct ui_session *session = CONTAINER_OF(conn, struct ui_session, browser.conn);
    if (err != ERR_OK || data.len == 0) {
        close_link(&session->browser);
    } else if (session->phase < PHASE_FILTER) {
        CHECK_OK(buf_append(&session->input, data));
    }
    for (size_t consumed = 1;
         consumed > 0 && session->input.len > 0 && session->phase < PHASE_FILTER;) {
        consumed = session->phase == PHASE_HEAD ? read_head(session) : read_body(session);
        buf_consume(&session->input, consumed);
        if (session->phase == PHASE_BODY && session->body.done) {
            session->phase = PHASE_HEAD;
            http1_head_init_request(&session->head, &HTTP1_LIMITS_DEFAULT);
        }
    }
    advance_session(session);
}

/* ---- sessions -------------------------------------------------------------------------------- */

static void free_session(struct ui_session *session)
{
    struct buf *const buffers[] = {&session->input,          &session->filtered,
                                   &session->browser.queued, &session->browser.sending,
                                   &session->node.queued,    &session->node.sending};
    for (size_t i = 0; i < COUNT_OF(buffers); i++) {
        buf_done(buffers[i]);
    }
    loop_timer_cancel(session->proxy->loop, &session->pause);
    list_remove(&session->link);
    mem_free(session);
}

static void advance_session(struct ui_session *session)
{
    struct ui_link *browser = &session->browser;
    struct ui_link *node = &session->node;
    if (browser->state == LINK_CLOSED && node->state == LINK_CLOSED) {
        free_session(session);
        return;
    }
    if (browser->state != LINK_OPEN || session->phase >= PHASE_FLUSH) {
        close_link(node);
        buf_clear(&node->queued);
    } else if (node->state == LINK_CLOSED && node->queued.len > 0 &&
               !loop_timer_is_set(&session->pause)) {
        connect_to_node(session);
    }
    flush_link(node);
    flush_link(browser);
    if (browser->state == LINK_OPEN && session->phase == PHASE_FLUSH && browser->sending.len == 0) {
        session->phase = PHASE_LINGER;
        conn_shutdown(&browser->conn);
    }
    receive_unless_full(browser, node, on_browser_data);
    receive_unless_full(node, browser, on_node_data);
}

static void init_link(struct ui_link *link, struct ui_session *session)
{
    link->session = session;
    buf_init(&link->queued, BUFFER_BYTES);
    buf_init(&link->sending, BUFFER_BYTES);
}

static void on_browser_connected(struct tcp_listener *listener, int fd)
{
    struct ui_session *session = mem_alloc(sizeof(*session));
    session->proxy = CONTAINER_OF(listener, struct ui_proxy, listener);
    init_link(&session->browser, session);
    init_link(&session->node, session);
    buf_init(&session->input, BUFFER_BYTES);
    buf_init(&session->filtered, BUFFER_BYTES / 2);
    http1_head_init_request(&session->head, &HTTP1_LIMITS_DEFAULT);
    list_push_back(&session->proxy->sessions, &session->link);
    session->browser.state = LINK_OPEN;
    conn_open(&session->browser.conn, session->proxy->loop, fd, NULL);
    advance_session(session);
}

enum err ui_proxy_listen(struct ui_proxy *proxy, uint16_t port, struct err_note *note)
{
    struct net_addr addr;
    CHECK_OK(net_addr_make(BYTES_LITERAL("127.0.0.1"), port, &addr));
    list_init(&proxy->sessions);
    return tcp_listen(&proxy->listener, proxy->loop, &addr, false, on_browser_connected, note);
}
