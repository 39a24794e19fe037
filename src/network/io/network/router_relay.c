/* Relays TCP connections and UDP datagrams to instances, and is the DNS server of containers.
 *
 * The kernel cannot translate a connection from 127.0.0.1 to another machine unless route_localnet
 * is set on the machine's real interfaces, which would expose its loopback ports. Hence the relays.
 * DNS queries for other names than those of the plan are relayed to the node's resolvers. */
#include "dnsmsg/dnsmsg.h"
#include "mem/mem.h"
#include "network/network_priv.h"
#include "network/router.h"

#include <errno.h>
#include <linux/netfilter_ipv4.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <unistd.h>

#define CONNECT_TIME   CLK_S(2) /* after this time, the next target is tried */
#define PROXY_TIME     CLK_S(5) /* after this time, a busy proxy is bypassed */
#define DNS_TIME       CLK_S(4) /* shorter than the 5 s after which resolvers ask again */
#define FLOW_IDLE_TIME CLK_S(60)
#define TRACKED_TIME   CLK_S(10) /* the kernel tracks an idle UDP flow for longer than this */
#define RESOLVERS_TIME CLK_S(1)
#define STREAM_EVENTS  (EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET)

enum {
    FLOWS_MAX = 1024,
    TRIES_MAX = 4,
    CHUNKS_AT_ONCE = 8,
    KEEPALIVE_S = 60,
    DNS_PORT = 53
};

struct relay_connection_end {
    struct router_fd_watch watch;
    struct relay_connection *connection;
    bool has_ended; /* true if the end of its input has been passed on */
};

enum relay_state {
    AWAITS_REQUEST, /* its first byte shows whether the proxy can serve the connection */
    AWAITS_PROXY,
    AWAITS_INSTANCE,
    CONNECTING,
    RELAYING
};

struct relay_connection {
    struct list link;
    struct relay_connection_end client;
    struct relay_connection_end target;
    enum relay_state state;
    struct router_port *port; /* NULL if the port was closed while the connection was relaying */
    struct net_addr client_address;
    uint32_t tries;
    clk_ns since; /* when the connection began to wait */
    clk_ns until; /* of the attempt to connect */
};

/* The datagrams of one client of a UDP port. */
struct udp_client_session {
    struct router_fd_watch watch;
    struct list link;
    struct router_port *port;
    struct net_addr client;
    struct net_addr target;
    size_t turn;
    bool has_response;
    clk_ns used_at;
};

/* ---- targets --------------------------------------------------------------------------------- */

struct net_addr router_address_of_endpoint(struct netplan_endpoint at)
{
    return (struct net_addr){.sa.v4 = {.sin_family = AF_INET,
                                       .sin_port = htons(at.port),
                                       .sin_addr.s_addr = htonl(at.address)},
                             .len = sizeof(struct sockaddr_in)};
}

static struct netplan_endpoint endpoint_of_address(const struct net_addr *addr)
{
    return (struct netplan_endpoint){ntohl(addr->sa.v4.sin_addr.s_addr), net_addr_port(addr)};
}

static void add_upstream_dns_server(void *context, struct bytes text)
{
    struct router *router = context;
    const struct bytes host = bytes_of(text.data, bytes_find(text, ' '));
    if (router->resolver_count < ROUTER_RESOLVERS_MAX &&
        net_addr_make(host, DNS_PORT, &router->resolvers[router->resolver_count]) == ERR_OK) {
        router->resolver_count++;
    }
}

size_t router_count_resolvers(struct router *router)
{
    if (router->now >= router->resolvers_due) {
        router->resolvers_due = router->now + RESOLVERS_TIME;
        router->resolver_count = 0;
        veth_read_resolv_conf("nameserver", add_upstream_dns_server, router);
    }
    return router->resolver_count;
}

static void warn_of_refusal(struct router *router, const struct router_port *port,
                            const char *cause)
{
    char text[ERR_NOTE_MAX];
    (void)snprintf(text, sizeof(text), "connections to port %u of %.*s are refused: %s",
                   port->at.port, BYTES_PRINT(router_service_of(buf_bytes(&port->name))), cause);
    router_warn(router, text);
}

/* Moves the port's turn on to the next target that can see the client's address, if there is
 * any. */
static void prefer_near_target(struct router_port *port, const struct net_addr *client)
{
    const struct bytes targets = buf_bytes(&port->targets);
    const size_t count = port->proxy_version == 0 ? netplan_target_count(targets) : 0;
    for (size_t i = 0; i < count; i++) {
        const struct net_addr target =
            router_address_of_endpoint(netplan_target_at(targets, (port->turn + i) % count));
        if (client_address_can_be_shown(client, &target)) {
            port->turn += i;
            return;
        }
    }
}

/* A program that expects the PROXY protocol trusts the header only from the node's address. */
static bool shows_client(const struct router_port *port, const struct net_addr *client,
                         const struct net_addr *target)
{
    return port->use == PORT_RELAY && port->proxy_version == 0 &&
           client_address_can_be_shown(client, target);
}

/* Returns a socket that connects to the port's next target, or -1. Instances take turns, whereas a
 * resolver is used until it fails. */
static int connect_to_next_target(struct router *router, struct router_port *port,
                                  const struct net_addr *client, struct net_addr *ret_target)
{
    const size_t count = port->use == PORT_DNS ? router_count_resolvers(router)
                                               : netplan_target_count(buf_bytes(&port->targets));
    if (count == 0) {
        return -1;
    }
    *ret_target = port->use == PORT_DNS ? router->resolvers[port->turn % count]
                                        : router_address_of_endpoint(netplan_target_at(
                                              buf_bytes(&port->targets), port->turn++ % count));
    const int fd =
        socket(ret_target->sa.any.sa_family,
               (port->is_udp ? SOCK_DGRAM : SOCK_STREAM) | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && shows_client(port, client, ret_target) && client_address_bind(router, fd)) {
        client_address_translate(fd, port->is_udp, client, ret_target);
    }
    if (fd >= 0 && connect(fd, &ret_target->sa.any, ret_target->len) != 0 && errno != EINPROGRESS) {
        if (errno == EADDRNOTAVAIL && port->use != PORT_DNS) {
            warn_of_refusal(router, port,
                            "the node has no free local port; widen the sysctl "
                            "net.ipv4.ip_local_port_range, or run more instances");
        }
        (void)close(fd);
        port->turn += port->use == PORT_DNS;
        return -1;
    }
    return fd;
}

/* ---- TCP ------------------------------------------------------------------------------------- */

static void reset_on_close(int fd)
{
    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &(struct linger){1, 0}, sizeof(struct linger));
}

static void close_connection(struct router *router, struct relay_connection *connection,
                             bool has_failed)
{
    if (has_failed) {
        reset_on_close(connection->client.watch.fd);
        reset_on_close(connection->target.watch.fd);
    }
    router_watch_close(router, &connection->client.watch);
    router_watch_close(router, &connection->target.watch);
    list_remove(&connection->link);
    router->connection_count--;
    mem_free(connection);
}

/* An instance that is starting refuses connections, so a connection keeps waiting for that too. */
static void wait_for_instance_or_fail(struct router *router, struct relay_connection *connection)
{
    struct router_port *port = connection->port;
    if (router->now >= connection->since + CLK_S(port->flags >> NETPLAN_HOLD_SHIFT)) {
        close_connection(router, connection, true);
        return;
    }
    router_watch_close(router, &connection->target.watch);
    connection->state = AWAITS_INSTANCE;
    connection->tries = 0;
    port->is_awaited = port->is_active = true;
}

static void try_next_target(struct router *router, struct relay_connection *connection)
{
    struct router_fd_watch *watch = &connection->target.watch;
    struct net_addr target;
    router_watch_close(router, watch);
    while (watch->fd < 0 && connection->tries++ < TRIES_MAX) {
        watch->fd =
            connect_to_next_target(router, connection->port, &connection->client_address, &target);
    }
    connection->state = CONNECTING;
    connection->until = router->now + CONNECT_TIME;
    if (watch->fd < 0 || !router_watch_start(router, watch, STREAM_EVENTS)) {
        wait_for_instance_or_fail(router, connection);
    }
}

/* Returns ERR_OK if the proxy has taken the connection, and ERR_CLOSED if it must be relayed.
 * Otherwise the connection waits or is closed. A method and the preface of HTTP/2 begin with a
 * capital letter, and TLS does not. */
static enum err offer_to_proxy(struct router *router, struct relay_connection *connection)
{
    struct router_fd_watch *client = &connection->client.watch;
    uint8_t first = 'A';
    const ssize_t got =
        (connection->port->flags & NETPLAN_URL) != 0 ? 1 : recv(client->fd, &first, 1, MSG_PEEK);
    if (got < 0 && errno == EAGAIN && router_watch_start(router, client, EPOLLIN)) {
        connection->state = AWAITS_REQUEST;
        return ERR_INCOMPLETE;
    }
    if (got > 0 && (first < 'A' || first > 'Z')) {
        return ERR_CLOSED;
    }
    const enum err err = got <= 0 ? ERR_OK
                                  : router_calls_hand_over(router, connection->port, client->fd,
                                                           &connection->client_address);
    if (err == ERR_OK) {
        close_connection(router, connection, false);
    } else if (err == ERR_FULL && router->now < connection->since + PROXY_TIME) {
        connection->state = AWAITS_PROXY;
    } else {
        return ERR_CLOSED;
    }
    return err;
}

static void dispatch_connection(struct router *router, struct relay_connection *connection)
{
    struct router_port *port = connection->port;
    if ((port->flags & (NETPLAN_HTTP | NETPLAN_URL)) == 0 ||
        offer_to_proxy(router, connection) == ERR_CLOSED) {
        port->is_active = true;
        prefer_near_target(port, &connection->client_address);
        try_next_target(router, connection);
    }
}

/* Copies data in one direction, and returns false on an error. The data stays in the kernel until
 * the other socket has taken it, so a connection needs no buffer. */
static bool relay_stream_data(struct router *router, struct relay_connection_end *from,
                              struct relay_connection_end *to)
{
    for (int i = 0; i < CHUNKS_AT_ONCE; i++) {
        const ssize_t got =
            from->has_ended ? 0
                            : recv(from->watch.fd, router->buffer, ROUTER_BUFFER_BYTES, MSG_PEEK);
        if (got == 0 && !from->has_ended) {
            from->has_ended = true;
            (void)shutdown(to->watch.fd, SHUT_WR);
        }
        const ssize_t sent =
            got > 0 ? send(to->watch.fd, router->buffer, (size_t)got, MSG_NOSIGNAL) : got;
        if (sent <= 0) {
            return sent == 0 || errno == EAGAIN;
        }
        if (recv(from->watch.fd, router->buffer, (size_t)sent, MSG_TRUNC) != sent) {
            return false;
        }
    }
    /* Other connections get their turn. The modification makes epoll report this socket again. */
    struct epoll_event again = {.events = STREAM_EVENTS, .data.ptr = &from->watch};
    return epoll_ctl(router->epoll, EPOLL_CTL_MOD, from->watch.fd, &again) == 0;
}

static void set_tcp_options(int fd)
{
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &(int){KEEPALIVE_S}, sizeof(int));
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &(int){1}, sizeof(int));
}

/* The header fits into the empty buffer of a new connection. */
static bool send_proxy_header(const struct relay_connection *connection)
{
    struct net_addr from = {.len = sizeof(from.sa)};
    struct net_addr to = {.len = sizeof(to.sa)};
    uint8_t header[NETPLAN_PROXY_HEADER_MAX];
    if (getpeername(connection->client.watch.fd, &from.sa.any, &from.len) != 0 ||
        getsockname(connection->client.watch.fd, &to.sa.any, &to.len) != 0) {
        return false;
    }
    const size_t len =
        netplan_write_proxy_header(connection->port->proxy_version, endpoint_of_address(&from),
                                   endpoint_of_address(&to), header);
    return send(connection->target.watch.fd, header, len, MSG_NOSIGNAL) == (ssize_t)len;
}

static void on_tcp_relay_socket_ready(struct router *router, struct router_fd_watch *watch)
{
    struct relay_connection *connection =
        CONTAINER_OF(watch, struct relay_connection_end, watch)->connection;
    struct relay_connection_end *client = &connection->client;
    struct relay_connection_end *target = &connection->target;
    bool ok = true;
    if (connection->state == AWAITS_REQUEST) {
        (void)epoll_ctl(router->epoll, EPOLL_CTL_DEL, watch->fd, NULL);
        connection->since = router->now;
        dispatch_connection(router, connection);
        return;
    }
    if (connection->state == CONNECTING) {
        int cause = 0;
        if (getsockopt(watch->fd, SOL_SOCKET, SO_ERROR, &cause, &(socklen_t){sizeof(cause)}) != 0 ||
            cause != 0) {
            try_next_target(router, connection);
            return;
        }
        ok = connection->port->proxy_version == 0 || send_proxy_header(connection);
        connection->state = RELAYING;
        set_tcp_options(client->watch.fd);
        set_tcp_options(target->watch.fd);
        ok = ok && router_watch_start(router, &client->watch, STREAM_EVENTS);
    }
    ok = ok && relay_stream_data(router, target, client) &&
         relay_stream_data(router, client, target);
    if (!ok || (client->has_ended && target->has_ended)) {
        close_connection(router, connection, !ok);
    }
}

void router_relay_accept(struct router *router, struct router_fd_watch *watch)
{
    struct net_addr client = {.len = sizeof(client.sa)};
    const int fd = accept4(watch->fd, &client.sa.any, &client.len, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) {
        return;
    }
    struct relay_connection *connection = mem_alloc(sizeof(*connection));
    connection->client = (struct relay_connection_end){.watch = {fd, on_tcp_relay_socket_ready},
                                                       .connection = connection};
    connection->target = (struct relay_connection_end){.watch = {-1, on_tcp_relay_socket_ready},
                                                       .connection = connection};
    connection->port = CONTAINER_OF(watch, struct router_port, watch);
    connection->client_address = client;
    connection->since = router->now;
    list_init(&connection->link);
    list_push_back(&router->connections, &connection->link);
    /* A connection takes two descriptors, and the last third is left for UDP flows. */
    const size_t limit = router->spare_descriptors / 3;
    if (++router->connection_count > limit) {
        char cause[ERR_NOTE_MAX / 2];
        (void)snprintf(cause, sizeof(cause),
                       "the node's limit is %zu relayed connections, a third of its open files; "
                       "raise LimitNOFILE in the server's unit",
                       limit);
        warn_of_refusal(router, connection->port, cause);
        close_connection(router, connection, true);
    } else {
        dispatch_connection(router, connection);
    }
}

void router_relay_resume(struct router *router)
{
    LIST_FOREACH_ENTRY_SAFE (struct relay_connection, connection, &router->connections, link) {
        if (connection->state == AWAITS_PROXY || connection->state == AWAITS_INSTANCE) {
            dispatch_connection(router, connection);
        }
    }
}

void router_relay_reset_connections_to(struct router *router, struct netplan_endpoint to)
{
    LIST_FOREACH_ENTRY_SAFE (struct relay_connection, connection, &router->connections, link) {
        struct net_addr target = {.len = sizeof(target.sa)};
        if (getpeername(connection->target.watch.fd, &target.sa.any, &target.len) == 0 &&
            endpoint_of_address(&target).address == to.address &&
            (to.port == 0 || to.port == net_addr_port(&target))) {
            close_connection(router, connection, true);
        }
    }
}

/* ---- UDP ------------------------------------------------------------------------------------- */

static void close_flow(struct router *router, struct udp_client_session *flow)
{
    struct router_port *port = flow->port;
    port->turn += port->use == PORT_DNS && !flow->has_response && flow->turn == port->turn;
    router_watch_close(router, &flow->watch);
    list_remove(&flow->link);
    router->flow_count--;
    mem_free(flow);
}

static void forward_udp_response(struct router *router, struct router_fd_watch *watch)
{
    struct udp_client_session *flow = CONTAINER_OF(watch, struct udp_client_session, watch);
    const ssize_t got = recv(watch->fd, router->buffer, sizeof(router->buffer), 0);
    if (got >= 0) {
        flow->has_response = true;
        (void)sendto(flow->port->watch.fd, router->buffer, (size_t)got, 0, &flow->client.sa.any,
                     flow->client.len);
    } else if (errno != EAGAIN) {
        close_flow(router, flow);
    }
}

/* Returns the client's flow, which is created if necessary, or NULL if there is no target. */
static struct udp_client_session *
find_or_create_flow(struct router *router, struct router_port *port, const struct net_addr *client)
{
    LIST_FOREACH_ENTRY (struct udp_client_session, flow, &router->flows, link) {
        if (flow->port == port && net_addr_eq(&flow->client, client)) {
            if (router->now - flow->used_at >= TRACKED_TIME &&
                shows_client(port, client, &flow->target)) {
                client_address_translate(flow->watch.fd, true, client, &flow->target);
            }
            return flow;
        }
    }
    if (router->flow_count >= min_u64(FLOWS_MAX, router->spare_descriptors / 3)) {
        close_flow(router, CONTAINER_OF(router->flows.next, struct udp_client_session, link));
    }
    prefer_near_target(port, client);
    struct udp_client_session *flow = mem_alloc(sizeof(*flow));
    *flow = (struct udp_client_session){.port = port, .client = *client, .turn = port->turn};
    flow->watch = (struct router_fd_watch){
        connect_to_next_target(router, port, client, &flow->target), forward_udp_response};
    list_init(&flow->link);
    list_push_back(&router->flows, &flow->link);
    router->flow_count++;
    if (flow->watch.fd < 0 || !router_watch_start(router, &flow->watch, EPOLLIN)) {
        close_flow(router, flow);
        return NULL;
    }
    return flow;
}

void router_relay_datagram(struct router *router, struct router_fd_watch *watch)
{
    struct router_port *port = CONTAINER_OF(watch, struct router_port, watch);
    struct net_addr client = {.len = sizeof(client.sa)};
    uint8_t response[DNSMSG_PLAIN_MAX];
    const ssize_t got =
        recvfrom(watch->fd, router->buffer, sizeof(router->buffer), 0, &client.sa.any, &client.len);
    if (got < 0) {
        return;
    }
    const struct bytes datagram = bytes_of(router->buffer, (size_t)got);
    const struct bytes plan = buf_bytes(&router->plan);
    const uint32_t source = ntohl(client.sa.v4.sin_addr.s_addr);
    size_t len = port->use == PORT_DNS
                     ? netplan_build_dns_response(plan, source, datagram, false, response)
                     : 0;
    const bool is_relayed =
        len == 0 && !(port->use == PORT_DNS && netplan_is_internal(plan, source));
    struct udp_client_session *flow =
        is_relayed ? find_or_create_flow(router, port, &client) : NULL;
    if (flow != NULL) {
        flow->used_at = router->now;
        list_move_to_tail(&router->flows, &flow->link);
        (void)send(flow->watch.fd, datagram.data, datagram.len, 0);
        return;
    }
    len = len == 0 && port->use == PORT_DNS
              ? netplan_build_dns_response(plan, source, datagram, true, response)
              : len;
    if (len > 0) {
        (void)sendto(watch->fd, response, len, 0, &client.sa.any, client.len);
    }
}

/* True if the flow's target is still one of its port's targets. */
static bool is_flow_target_still_listed(const struct udp_client_session *flow)
{
    const struct bytes targets = buf_bytes(&flow->port->targets);
    for (size_t i = 0; i < netplan_target_count(targets); i++) {
        const struct net_addr target = router_address_of_endpoint(netplan_target_at(targets, i));
        if (net_addr_eq(&target, &flow->target)) {
            return true;
        }
    }
    return false;
}

void router_relay_tick(struct router *router)
{
    LIST_FOREACH_ENTRY_SAFE (struct relay_connection, connection, &router->connections, link) {
        if (connection->state == CONNECTING && router->now >= connection->until) {
            try_next_target(router, connection);
        } else if (connection->state == RELAYING && connection->port != NULL) {
            connection->port->is_active = true;
        }
    }
    router_relay_resume(router);
    LIST_FOREACH_ENTRY_SAFE (struct udp_client_session, flow, &router->flows, link) {
        const clk_ns idle = router->now - flow->used_at;
        if (flow->port->use == PORT_DNS
                ? idle >= DNS_TIME
                : idle >= FLOW_IDLE_TIME || !is_flow_target_still_listed(flow)) {
            close_flow(router, flow);
        }
    }
}

/* ---- ports that close ------------------------------------------------------------------------ */

/* A service without instances may have one port for all of its ports. Returns the port that has
 * replaced it for this connection, or NULL. */
static struct router_port *find_successor(struct router *router,
                                          const struct relay_connection *connection)
{
    struct net_addr called = {.len = sizeof(struct sockaddr_in)};
    const struct router_port *port = connection->port;
    if (port->use != PORT_NAMED || port->at.port != 0 ||
        getsockopt(connection->client.watch.fd, SOL_IP, SO_ORIGINAL_DST, &called.sa.v4,
                   &called.len) != 0) {
        return NULL;
    }
    return router_find_named_port(
        router, (struct netplan_endpoint){port->at.address, net_addr_port(&called)});
}

void router_relay_leave_port(struct router *router, const struct router_port *port)
{
    LIST_FOREACH_ENTRY_SAFE (struct relay_connection, connection, &router->connections, link) {
        if (connection->port != port) {
            continue;
        }
        connection->port = find_successor(router, connection);
        if (connection->port == NULL && connection->state != RELAYING) {
            close_connection(router, connection, true);
        }
    }
    LIST_FOREACH_ENTRY_SAFE (struct udp_client_session, flow, &router->flows, link) {
        if (flow->port == port) {
            close_flow(router, flow);
        }
    }
}
