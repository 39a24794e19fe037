/* Implements build_relay.h, with a thread for each connection and for each DNS query. */
#include "build_relay/build_relay.h"

#include "bytes/buf_local.h"
#include "dnsmsg/dnsmsg.h"
#include "text/text.h"

#include <arpa/inet.h>
#include <errno.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

#define TOKEN_HEADER "\r\nX-Consul-Token: "
#define MIRROR_HINT  "A private mirror must be in the build setting \"allow\".\n"

enum {
    CONNECTIONS_MAX = 256,
    DENIALS_SHOWN = 5,
    PIECE_BYTES = 64 * 1024,
    THREAD_STACK_BYTES = 512 * 1024,
    CONNECT_TIMEOUT_S = 15,
    BUSY_PAUSE_MS = 20,
    DNS_TTL_S = 30
};

/* A connection, or a DNS query and its sender. */
struct relayed {
    struct build_relay *relay;
    int fd;
    struct sockaddr_in sender;
    size_t len;
    uint8_t data[PIECE_BYTES];
};

/* ---- addresses ------------------------------------------------------------------------------- */

static void add_destination(struct buf *to, const struct sockaddr *address, uint16_t port)
{
    struct sockaddr_in v4;
    if (address != NULL && address->sa_family == AF_INET) {
        memcpy(&v4, address, sizeof(v4));
        const struct build_destination destination = {ntohl(v4.sin_addr.s_addr), port};
        check_allocated(buf_append(to, bytes_of(&destination, sizeof(destination))) == ERR_OK);
    }
}

static int resolve(const char *host, uint16_t port, struct buf *to)
{
    const struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    const int result = getaddrinfo(host, NULL, &hints, &found);
    if (result == 0) {
        for (const struct addrinfo *at = found; at != NULL; at = at->ai_next) {
            add_destination(to, at->ai_addr, port);
        }
        freeaddrinfo(found);
    }
    return result;
}

void build_relay_resolve(const char *host, uint16_t port, struct buf *to)
{
    (void)resolve(host, port, to);
}

bool build_relay_list_own_addresses(struct buf *to)
{
    struct ifaddrs *all = NULL;
    if (getifaddrs(&all) != 0) {
        return false;
    }
    for (const struct ifaddrs *at = all; at != NULL; at = at->ifa_next) {
        add_destination(to, at->ifa_addr, 0);
    }
    freeifaddrs(all);
    return true;
}

/* ---- DNS ------------------------------------------------------------------------------------- */

static bool should_show_denial(struct build_relay *relay)
{
    return !relay->is_submitted && relay->denials++ < DENIALS_SHOWN;
}

/* The machine's resolver also knows the cluster's services and the operator's private names. For a
 * build, a name exists only if it has an address that the build may connect to. */
static enum dnsmsg_rcode write_addresses(struct build_relay *relay, struct dnsmsg_writer *w,
                                         const struct dnsmsg_name *name)
{
    size_t count = 0;
    char host[DNSMSG_NAME_MAX + 1] = "";
    BUF_LOCAL(found, SIZE_MAX);
    for (size_t at = 0; name->wire[at] != 0; at += 1U + name->wire[at]) {
        (void)snprintf(host + strlen(host), sizeof(host) - strlen(host), "%s%.*s",
                       at > 0 ? "." : "", name->wire[at], (const char *)name->wire + at + 1);
    }
    const int result = resolve(host, 0, &found);
    for (size_t at = 0; at < found.len; at += sizeof(struct build_destination)) {
        const uint32_t address = htonl(get_u32(found.data + at));
        if (!build_egress_reveals(&relay->egress, ntohl(address), relay->is_submitted)) {
            continue;
        }
        count++;
        (void)dnsmsg_write_record(
            w, &(struct dnsmsg_record_to_write){DNSMSG_ANSWER, DNSMSG_A, DNSMSG_CLASS_IN, DNS_TTL_S,
                                                dnsmsg_name_bytes(name),
                                                .before = bytes_of(&address, sizeof(address))});
    }
    if (count > 0 || result == EAI_AGAIN) {
        return count > 0 ? DNSMSG_NOERROR : DNSMSG_SERVFAIL;
    }
    if (should_show_denial(relay)) {
        text_hide_controls((uint8_t *)host, strlen(host));
        (void)dprintf(relay->output,
                      "The name %s has no address that the build may connect to. " MIRROR_HINT,
                      host);
    }
    return DNSMSG_NXDOMAIN;
}

/* The sandbox has only IPv4, so a query of any other type gets no records. */
static void serve_query(const struct relayed *query)
{
    struct dnsmsg_response_rcode_and_flags end = {.flags = DNSMSG_QR | DNSMSG_RA};
    struct dnsmsg_query parsed;
    struct dnsmsg_writer w;
    uint8_t response[DNSMSG_PLAIN_MAX];
    if (!dnsmsg_read_query(bytes_of(query->data, query->len), &parsed, &end.code)) {
        return;
    }
    dnsmsg_write_begin(&w, response, sizeof(response), &parsed);
    if (end.code == DNSMSG_NOERROR && parsed.has_question && parsed.question.type == DNSMSG_A) {
        end.code = write_addresses(query->relay, &w, &parsed.question.name);
    }
    (void)sendto(query->relay->listeners.fds[0], response, dnsmsg_write_end(&w, &end), 0,
                 (const struct sockaddr *)&query->sender, sizeof(query->sender));
}

/* ---- TCP ------------------------------------------------------------------------------------- */

static bool send_all(int fd, struct bytes data)
{
    for (ssize_t sent = 0; data.len > 0; data = bytes_from(data, (size_t)sent)) {
        sent = send(fd, data.data, data.len, MSG_NOSIGNAL);
        if (sent <= 0) {
            return false;
        }
    }
    return true;
}

static int connect_to(const struct net_addr *to)
{
    const int fd = socket(to->sa.any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &(struct timeval){CONNECT_TIMEOUT_S, 0},
                     sizeof(struct timeval));
    if (fd >= 0 && connect(fd, &to->sa.any, to->len) != 0) {
        (void)close(fd);
        return -1;
    }
    (void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &(struct timeval){0, 0}, sizeof(struct timeval));
    return fd;
}

/* Copies in both directions, until both have ended or one has failed. */
static void copy_streams(struct relayed *c, int outside)
{
    const int fds[2] = {c->fd, outside};
    struct pollfd polls[2] = {{c->fd, POLLIN, 0}, {outside, POLLIN, 0}};
    bool ok = true;
    for (size_t i = 0; i < 2; i++) {
        (void)setsockopt(fds[i], IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    }
    while (ok && (polls[0].fd >= 0 || polls[1].fd >= 0) && poll(polls, 2, -1) > 0) {
        for (size_t i = 0; ok && i < 2; i++) {
            if (polls[i].revents == 0) {
                continue;
            }
            const ssize_t len = recv(fds[i], c->data, sizeof(c->data), 0);
            ok = len >= 0 && send_all(fds[1 - i], bytes_of(c->data, (size_t)len));
            if (len == 0) {
                polls[i].fd = -1;
                (void)shutdown(fds[1 - i], SHUT_WR);
            }
        }
    }
}

static const uint8_t *find_text(struct bytes text, const char *part)
{
    return memmem(text.data, text.len, part, strlen(part));
}

/* A large file without an edition is deployed without a record, so a release counts too. Only the
 * query is searched for the flag, because a project's name may contain "dry-run". */
static bool is_submission(struct bytes request)
{
    const struct bytes line = bytes_of(request.data, bytes_find(request, '\n'));
    const struct bytes query = bytes_from(line, bytes_find(line, '?'));
    const bool is_record = bytes_has_prefix(line, BYTES_LITERAL("POST /v1/fleet/projects/")) &&
                           find_text(line, "/deployments?") != NULL;
    const bool is_release = bytes_has_prefix(line, BYTES_LITERAL("POST /v1/fleet/deploy?"));
    return (is_record || is_release) && find_text(query, "dry-run") == NULL;
}

/* Records that the deployment begins, which the cluster refuses after a cancellation. The session
 * would notice that only at its next update, when the release is on its way. */
static bool begin_deployment(struct build_relay *relay)
{
    char address[NET_ADDR_TEXT_MAX];
    char status[sizeof("HTTP/1.1 200")] = "";
    const int node = connect_to(&relay->api);
    if (node >= 0) {
        (void)dprintf(node,
                      "POST %s?state=deploying HTTP/1.1\r\nHost: %s" TOKEN_HEADER
                      "%s\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
                      relay->record, net_addr_format(&relay->api, address), relay->token);
        (void)recv(node, status, sizeof(status) - 1, MSG_WAITALL);
        (void)close(node);
    }
    relay->is_submitted = strcmp(status, "HTTP/1.1 200") == 0;
    if (!relay->is_submitted) {
        (void)dprintf(relay->output, "The deployment is not submitted, because the build was "
                                     "canceled, a later push has begun, or the cluster cannot "
                                     "record it.\n");
    }
    return relay->is_submitted;
}

int build_relay_open_api_connection(struct build_relay *relay, int client, uint8_t *data,
                                    size_t size)
{
    struct bytes request = {data, 0};
    char header[PUSH_HOST_MAX];
    const uint8_t *end = NULL;
    while ((end = find_text(request, "\r\n\r\n")) == NULL) {
        const ssize_t len = recv(client, data + request.len, size - request.len, 0);
        if (len <= 0) {
            return -1;
        }
        request.len += (size_t)len;
    }
    (void)snprintf(header, sizeof(header), TOKEN_HEADER "%s", relay->key);
    const uint8_t *found = find_text(bytes_of(data, (size_t)(end - data)), header);
    const bool may_pass = found != NULL && (!is_submission(request) || relay->is_submitted ||
                                            begin_deployment(relay));
    const int node = may_pass ? connect_to(&relay->api) : -1;
    if (node < 0) {
        return -1;
    }
    const size_t at = (size_t)(found - data);
    (void)(send_all(node, bytes_of(data, at + strlen(TOKEN_HEADER))) &&
           send_all(node, bytes_of_str(relay->token)) &&
           send_all(node, bytes_from(request, at + strlen(header))));
    return node;
}

static int open_outside_connection(struct build_relay *relay, const struct net_addr *to)
{
    char text[NET_ADDR_TEXT_MAX];
    const struct build_destination destination = {ntohl(to->sa.v4.sin_addr.s_addr),
                                                  net_addr_port(to)};
    if (build_egress_allows(&relay->egress, destination, relay->is_submitted)) {
        return connect_to(to);
    }
    if (should_show_denial(relay)) {
        (void)dprintf(relay->output, "The build may not connect to %s. " MIRROR_HINT,
                      net_addr_format(to, text));
    }
    return -1;
}

static void serve_connection(struct relayed *c)
{
    struct net_addr to;
    if (net_local_addr(c->fd, &to) != ERR_OK) {
        return;
    }
    const int outside =
        net_addr_port(&to) == SANDBOX_API_PORT && net_addr_is_loopback(&to)
            ? build_relay_open_api_connection(c->relay, c->fd, c->data, sizeof(c->data))
            : open_outside_connection(c->relay, &to);
    if (outside >= 0) {
        copy_streams(c, outside);
        (void)close(outside);
    }
}

/* ---- threads --------------------------------------------------------------------------------- */

static void finish(struct relayed *item)
{
    if (item->fd >= 0) {
        (void)close(item->fd);
    }
    item->relay->connections--;
    mem_free(item);
}

static void *serve(void *context)
{
    struct relayed *item = context;
    if (item->fd >= 0) {
        serve_connection(item);
    } else {
        serve_query(item);
    }
    finish(item);
    return NULL;
}

static bool start_thread(void *(*run)(void *context), void *context)
{
    pthread_attr_t attributes;
    pthread_t thread;
    check_allocated(pthread_attr_init(&attributes) == 0);
    (void)pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    (void)pthread_attr_setstacksize(&attributes, THREAD_STACK_BYTES);
    const bool ok = pthread_create(&thread, &attributes, run, context) == 0;
    (void)pthread_attr_destroy(&attributes);
    return ok;
}

static void take_next(struct build_relay *relay, size_t listener)
{
    struct relayed *item = mem_alloc(sizeof(*item));
    const int from = relay->listeners.fds[listener];
    socklen_t size = sizeof(item->sender);
    relay->connections++;
    item->relay = relay;
    item->fd = listener > 0 ? accept4(from, NULL, NULL, SOCK_CLOEXEC) : -1;
    if (listener == 0) {
        const ssize_t len = recvfrom(from, item->data, DNSMSG_EDNS_SIZE, 0,
                                     (struct sockaddr *)&item->sender, &size);
        item->len = len > 0 ? (size_t)len : 0;
    }
    if ((item->fd < 0 && item->len == 0) || !start_thread(serve, item)) {
        finish(item);
    }
}

/* At the limit, further connections wait in their listeners. */
static void *accept_forever(void *context)
{
    struct build_relay *relay = context;
    struct pollfd polls[WIRE_FDS_MAX];
    for (size_t i = 0; i < relay->listeners.count; i++) {
        polls[i] = (struct pollfd){relay->listeners.fds[i], POLLIN, 0};
    }
    for (;;) {
        const size_t count = relay->connections < CONNECTIONS_MAX ? relay->listeners.count : 0;
        (void)poll(polls, count, count > 0 ? -1 : BUSY_PAUSE_MS);
        for (size_t i = 0; i < count; i++) {
            if (polls[i].revents != 0) {
                take_next(relay, i);
            }
        }
    }
    return NULL;
}

bool build_relay_start(struct build_relay *relay)
{
    return start_thread(accept_forever, relay);
}
