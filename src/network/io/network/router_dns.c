/* Responds to the DNS queries that containers send over TCP (RFC 7766).
 *
 * A connection handles one query at a time. A query for a name that is not in the plan goes to the
 * node's resolvers, on a connection of its own. */
#include "dnsmsg/dnsmsg.h"
#include "mem/mem.h"
#include "network/network_priv.h"

#include <errno.h>
#include <sys/epoll.h>
#include <unistd.h>

#define IDLE_TIME     CLK_S(10)
#define RESOLVER_TIME CLK_S(3) /* after this time, the next resolver is tried */
#define DNS_EVENTS    (EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET)

enum {
    LENGTH_BYTES = 2, /* precede each message */
    CONNECTIONS_MAX = 256,
    QUERIES_AT_ONCE = 16
};

enum dns_step {
    DNS_READ_QUERY,
    DNS_FORWARD_QUERY,
    DNS_READ_RESPONSE,
    DNS_SEND_RESPONSE
};

enum dns_progress {
    DNS_COMPLETE,
    DNS_BLOCKED,
    DNS_FAILED
};

struct dns_connection {
    struct list link;
    struct router_fd_watch client;
    struct router_fd_watch resolver;
    uint32_t source; /* the container's address */
    enum dns_step step;
    struct buf query; /* with its length, like `response` */
    struct buf response;
    size_t sent;
    size_t tries;
    clk_ns until;
};

static void close_dns_connection(struct router *router, struct dns_connection *c)
{
    router_watch_close(router, &c->client);
    router_watch_close(router, &c->resolver);
    buf_done(&c->query);
    buf_done(&c->response);
    list_remove(&c->link);
    router->dns_connection_count--;
    mem_free(c);
}

static enum dns_progress read_message(struct router *router, int fd, struct buf *to)
{
    for (;;) {
        const size_t size =
            (size_t)LENGTH_BYTES + (to->len >= LENGTH_BYTES ? dnsmsg_get_u16(to->data) : 0U);
        if (to->len == size) {
            return DNS_COMPLETE;
        }
        const ssize_t got = recv(fd, router->buffer, size - to->len, 0);
        if (got <= 0) {
            return got < 0 && errno == EAGAIN ? DNS_BLOCKED : DNS_FAILED;
        }
        CHECK_OK(buf_append(to, bytes_of(router->buffer, (size_t)got)));
    }
}

static enum dns_progress send_message(int fd, const struct buf *message, size_t *sent)
{
    while (*sent < message->len) {
        const ssize_t count = send(fd, message->data + *sent, message->len - *sent, MSG_NOSIGNAL);
        if (count < 0) {
            return errno == EAGAIN ? DNS_BLOCKED : DNS_FAILED;
        }
        *sent += (size_t)count;
    }
    return DNS_COMPLETE;
}

static void begin_step(const struct router *router, struct dns_connection *c, enum dns_step step)
{
    const bool awaits_resolver = step == DNS_FORWARD_QUERY || step == DNS_READ_RESPONSE;
    c->step = step;
    c->sent = 0;
    c->until = router->now + (awaits_resolver ? RESOLVER_TIME : IDLE_TIME);
}

static bool respond_from_plan(struct router *router, struct dns_connection *c, bool must_respond)
{
    const size_t len = netplan_build_dns_response(buf_bytes(&router->plan), c->source,
                                                  bytes_from(buf_bytes(&c->query), LENGTH_BYTES),
                                                  must_respond, router->buffer + LENGTH_BYTES);
    if (len > 0) {
        dnsmsg_put_u16(router->buffer, (uint16_t)len);
        CHECK_OK(buf_append(&c->response, bytes_of(router->buffer, LENGTH_BYTES + len)));
        begin_step(router, c, DNS_SEND_RESPONSE);
    }
    return len > 0;
}

/* Responds with SERVFAIL if no resolver is left. Returns false if the query is invalid. */
static bool try_next_resolver(struct router *router, struct dns_connection *c)
{
    buf_clear(&c->response);
    router_watch_close(router, &c->resolver);
    const bool is_internal = netplan_is_internal(buf_bytes(&router->plan), c->source);
    while (!is_internal && c->tries < router_count_resolvers(router)) {
        const struct net_addr *addr = &router->resolvers[c->tries++];
        c->resolver.fd =
            socket(addr->sa.any.sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
        if (c->resolver.fd >= 0 &&
            (connect(c->resolver.fd, &addr->sa.any, addr->len) == 0 || errno == EINPROGRESS) &&
            router_watch_start(router, &c->resolver, DNS_EVENTS)) {
            begin_step(router, c, DNS_FORWARD_QUERY);
            return true;
        }
        router_watch_close(router, &c->resolver);
    }
    return respond_from_plan(router, c, true);
}

static enum dns_progress run_resolver_step(struct router *router, struct dns_connection *c)
{
    const bool is_sending = c->step == DNS_FORWARD_QUERY;
    const enum dns_progress progress = is_sending
                                           ? send_message(c->resolver.fd, &c->query, &c->sent)
                                           : read_message(router, c->resolver.fd, &c->response);
    if (progress == DNS_FAILED) {
        return try_next_resolver(router, c) ? DNS_COMPLETE : DNS_FAILED;
    }
    if (progress == DNS_COMPLETE) {
        begin_step(router, c, is_sending ? DNS_READ_RESPONSE : DNS_SEND_RESPONSE);
    }
    return progress;
}

static enum dns_progress run_step(struct router *router, struct dns_connection *c)
{
    if (c->step == DNS_READ_QUERY) {
        const enum dns_progress progress = read_message(router, c->client.fd, &c->query);
        if (progress != DNS_COMPLETE) {
            return progress;
        }
        return respond_from_plan(router, c, false) || try_next_resolver(router, c) ? DNS_COMPLETE
                                                                                   : DNS_FAILED;
    }
    if (c->step != DNS_SEND_RESPONSE) {
        return run_resolver_step(router, c);
    }
    const enum dns_progress progress = send_message(c->client.fd, &c->response, &c->sent);
    if (progress == DNS_COMPLETE) {
        router_watch_close(router, &c->resolver);
        buf_clear(&c->query);
        buf_clear(&c->response);
        c->tries = 0;
        list_move_to_tail(&router->dns_connections, &c->link); /* the first is replaced first */
        begin_step(router, c, DNS_READ_QUERY);
    }
    return progress;
}

static void advance_connection(struct router *router, struct dns_connection *c)
{
    enum dns_progress progress = DNS_COMPLETE;
    for (int i = 0; i < 2 * QUERIES_AT_ONCE && progress == DNS_COMPLETE; i++) {
        progress = run_step(router, c);
    }
    /* Other connections get their turn. The modification makes epoll report this socket again. */
    struct epoll_event again = {.events = DNS_EVENTS, .data.ptr = &c->client};
    if (progress == DNS_FAILED ||
        (progress == DNS_COMPLETE &&
         epoll_ctl(router->epoll, EPOLL_CTL_MOD, c->client.fd, &again) != 0)) {
        close_dns_connection(router, c);
    }
}

static void on_client_ready(struct router *router, struct router_fd_watch *watch)
{
    advance_connection(router, CONTAINER_OF(watch, struct dns_connection, client));
}

static void on_resolver_ready(struct router *router, struct router_fd_watch *watch)
{
    advance_connection(router, CONTAINER_OF(watch, struct dns_connection, resolver));
}

void router_dns_accept(struct router *router, struct router_fd_watch *watch)
{
    struct net_addr client = {.len = sizeof(client.sa)};
    const int fd = accept4(watch->fd, &client.sa.any, &client.len, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) {
        return;
    }
    if (router->dns_connection_count >= min_u64(CONNECTIONS_MAX, router->spare_descriptors / 3)) {
        close_dns_connection(
            router, CONTAINER_OF(router->dns_connections.next, struct dns_connection, link));
    }
    struct dns_connection *c = mem_alloc(sizeof(*c));
    c->client = (struct router_fd_watch){fd, on_client_ready};
    c->resolver = (struct router_fd_watch){-1, on_resolver_ready};
    c->source = ntohl(client.sa.v4.sin_addr.s_addr);
    buf_init(&c->query, LENGTH_BYTES + DNSMSG_MESSAGE_MAX);
    buf_init(&c->response, LENGTH_BYTES + DNSMSG_MESSAGE_MAX);
    list_init(&c->link);
    list_push_back(&router->dns_connections, &c->link);
    router->dns_connection_count++;
    begin_step(router, c, DNS_READ_QUERY);
    if (!router_watch_start(router, &c->client, DNS_EVENTS)) {
        close_dns_connection(router, c);
    }
}

void router_dns_tick(struct router *router)
{
    LIST_FOREACH_ENTRY_SAFE (struct dns_connection, c, &router->dns_connections, link) {
        if (router->now < c->until) {
            continue;
        }
        const bool awaits_resolver = c->step == DNS_FORWARD_QUERY || c->step == DNS_READ_RESPONSE;
        if (awaits_resolver && try_next_resolver(router, c)) {
            advance_connection(router, c);
        } else {
            close_dns_connection(router, c);
        }
    }
}
