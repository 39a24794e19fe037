/* Load for a NATS server, ours or another: one thread, plain sockets, little work per message.
 *
 * usage: queue_load MODE SECONDS BYTES A B PORT...     on 127.0.0.1; connections take turns at them
 *
 *   core     A publishers and B subscribers of one subject; publishers are at most 8 MiB ahead
 *   request  A clients with B requests in flight each, and one responder; the same with
 *   stream   the stream on the subject `load` as the responder
 *   pull     A workers of its consumer `load.w` with pulls of B; each message is acknowledged;
 *            ends early when there are no more
 *
 * Prints one line of JSON: messages received, per second, refusals, latencies, its own CPU time. */
#include "mem/mem.h"
#include "metrics/metrics.h"
#include "natsmsg/natsmsg.h"

#include "measure.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>

enum {
    LINKS_MAX = 64,
    FLIGHT_MAX = 16384,
    IN_BYTES = 4 << 20,
    READ_BYTES = 256 * 1024,
    BURST_BYTES = 64 * 1024,
    AHEAD_BYTES = 8 << 20
};

enum role {
    PUBLISHER,
    SUBSCRIBER,
    REQUESTER,
    RESPONDER,
    WORKER
};

struct link {
    int fd;
    enum role role;
    bool is_ready; /* its subscription is known */
    struct buf in;
    struct buf out;
    size_t written;     /* of out */
    size_t each;        /* bytes of a message to a subscriber: they are counted, not parsed */
    uint64_t bytes;     /* of those */
    uint64_t requested; /* requests, or messages by pulls */
    uint64_t answered;
    double *requested_at; /* by the request's number */
};

static struct {
    struct link links[LINKS_MAX];
    size_t count;
    size_t subscribers;
    struct bytes payload;
    uint64_t flight;
    uint64_t published;
    uint64_t received;
    uint64_t bad;
    bool is_dry; /* the consumer has no more */
    double now;
    struct metric_hist latency;
} load;

static void require(bool holds, const char *what)
{
    if (!holds) {
        (void)fprintf(stderr, "queue_load: %s\n", what);
        exit(1);
    }
}

static void put_op(struct link *link, const struct natsmsg_op *op)
{
    struct writer out = writer_of(&link->out);
    natsmsg_write(&out, op);
    require(out.err == ERR_OK, "the server does not read");
}

static void put_publish(struct link *link, struct bytes subject, struct bytes reply,
                        struct bytes data)
{
    put_op(link, &(struct natsmsg_op){
                     .verb = NATSMSG_PUB, .subject = subject, .reply = reply, .data = data});
}

static void open_link(enum role role, const char *port)
{
    require(load.count < LINKS_MAX, "too many connections");
    size_t number = load.count++;
    struct link *link = &load.links[number];
    *link = (struct link){.fd = socket(AF_INET, SOCK_STREAM, 0), .role = role};
    const struct sockaddr_in to = {.sin_family = AF_INET,
                                   .sin_port = htons((uint16_t)strtoul(port, NULL, 10)),
                                   .sin_addr = {htonl(INADDR_LOOPBACK)}};
    const int on = 1;
    require(connect(link->fd, (const struct sockaddr *)&to, sizeof(to)) == 0, "no connection");
    (void)setsockopt(link->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    buf_init(&link->in, IN_BYTES);
    buf_init(&link->out, 256 << 20);
    link->requested_at = mem_alloc_array(FLIGHT_MAX, sizeof(double));
    char filter[32];
    (void)snprintf(filter, sizeof(filter), "_INBOX.%02zu.*", number);
    enum err err = buf_printf(&link->out,
                              "CONNECT {\"verbose\":false,\"pedantic\":false,"
                              "\"headers\":true,\"no_responders\":true}"
                              "\r\nSUB %s 1\r\nPING\r\n",
                              role == SUBSCRIBER || role == RESPONDER ? "load" : filter);
    require(err == ERR_OK, "no room");
}

/* ---- sending --------------------------------------------------------------------------------- */

/* Two digits for the link, five for the request. */
static struct bytes inbox_of(const struct link *link, char text[static 16])
{
    memcpy(text, "_INBOX.00.00000", 16);
    size_t number = (size_t)(link - load.links);
    text[7] = (char)('0' + number / 10);
    text[8] = (char)('0' + number % 10);
    for (uint64_t at = 14, rest = link->requested % FLIGHT_MAX; rest > 0; at--, rest /= 10) {
        text[at] = (char)('0' + rest % 10);
    }
    return bytes_of(text, 15);
}

/* The same burst again and again. */
static void fill_publisher(struct link *link)
{
    if (link->requested == 0) {
        while (link->out.len < BURST_BYTES) {
            put_publish(link, BYTES_LITERAL("load"), (struct bytes){0}, load.payload);
            link->requested++;
        }
        link->written = link->out.len;
    }
    uint64_t ahead = load.published - load.received / load.subscribers;
    if (link->written == link->out.len && ahead * (load.payload.len + 16) < AHEAD_BYTES) {
        link->written = 0;
        load.published += link->requested;
    }
}

static void fill_send_buffer(struct link *link)
{
    char inbox[16];
    if (link->role == PUBLISHER) {
        fill_publisher(link);
    }
    for (; link->role == REQUESTER && link->requested - link->answered < load.flight;
         link->requested++) {
        link->requested_at[link->requested % FLIGHT_MAX] = load.now;
        put_publish(link, BYTES_LITERAL("load"), inbox_of(link, inbox), load.payload);
    }
    if (link->role == WORKER && link->requested - link->answered <= load.flight / 2) {
        char batch[24];
        (void)snprintf(batch, sizeof(batch), "%llu", (unsigned long long)load.flight);
        put_publish(link, BYTES_LITERAL("$JS.API.CONSUMER.MSG.NEXT.load.w"), inbox_of(link, inbox),
                    bytes_of_str(batch));
        link->requested += load.flight;
    }
}

static void write_link(struct link *link)
{
    if (link->written < link->out.len) {
        ssize_t sent = send(link->fd, link->out.data + link->written, link->out.len - link->written,
                            MSG_DONTWAIT | MSG_NOSIGNAL);
        require(sent >= 0 || errno == EAGAIN, "the server has closed a connection");
        link->written += sent > 0 ? (size_t)sent : 0;
    }
    if (link->written == link->out.len && (link->role != PUBLISHER || link->requested == 0)) {
        link->written = 0;
        buf_clear(&link->out);
    }
}

/* ---- receiving ------------------------------------------------------------------------------- */

static void handle_response(struct link *link, const struct natsmsg_op *op)
{
    uint64_t number = 0;
    for (size_t i = 10; i < op->subject.len; i++) {
        number = number * 10 + (op->subject.data[i] - '0');
    }
    metric_hist_add(&load.latency,
                    (uint64_t)((load.now - link->requested_at[number % FLIGHT_MAX]) * 1e6));
    bool bad = op->has_headers || bytes_has_prefix(op->data, BYTES_LITERAL("{\"error\""));
    load.bad += bad;
    load.received += !bad;
}

static void handle_op(struct link *link, const struct natsmsg_op *op, size_t size)
{
    require(op->verb != NATSMSG_ERR, "the server says -ERR");
    link->is_ready |= op->verb == NATSMSG_PONG;
    if (op->verb == NATSMSG_PING && link->role != PUBLISHER) { /* no run is as long as two */
        put_op(link, &(struct natsmsg_op){.verb = NATSMSG_PONG});
    }
    if (op->verb != NATSMSG_MSG) {
        return;
    }
    link->answered++;
    if (link->role == REQUESTER) {
        handle_response(link, op);
    } else if (link->role == RESPONDER) {
        put_publish(link, op->reply, (struct bytes){0}, op->data);
    } else if (link->role == SUBSCRIBER) {
        link->each = size;
        load.received++;
    } else if (op->reply.len == 0) {
        load.bad++;
    } else {
        put_publish(link, op->reply, (struct bytes){0}, (struct bytes){0});
        load.received++;
        load.is_dry |= memcmp(op->reply.data + op->reply.len - 2, ".0", 2) == 0;
    }
}

static void read_link(struct link *link)
{
    static const struct natsmsg_limits limits = {IN_BYTES / 4, IN_BYTES / 2};
    require(buf_reserve(&link->in, READ_BYTES) == ERR_OK, "a message is too long");
    ssize_t got = recv(link->fd, link->in.data + link->in.len, READ_BYTES, MSG_DONTWAIT);
    require(got > 0 || (got < 0 && errno == EAGAIN), "the server has closed a connection");
    link->in.len += got > 0 ? (size_t)got : 0;
    struct bytes rest = buf_bytes(&link->in);
    while (rest.len > 0) {
        size_t size = link->each;
        struct natsmsg_op op;
        /* All messages to a subscriber are as long as its first. */
        if (size > 0 && size <= rest.len && rest.data[0] == 'M') {
            load.received++;
        } else {
            enum natsmsg_parse_result result = natsmsg_parse(rest, &limits, &op, &size);
            if (result == NATSMSG_MORE) {
                break;
            }
            require(result == NATSMSG_WHOLE, "the server does not speak NATS");
            handle_op(link, &op, size);
        }
        rest = bytes_from(rest, size);
    }
    buf_consume(&link->in, link->in.len - rest.len);
}

/* ---- the run --------------------------------------------------------------------------------- */

static void poll_links(bool loading, int wait_ms)
{
    struct pollfd waits[LINKS_MAX];
    for (size_t i = 0; i < load.count; i++) {
        struct link *link = &load.links[i];
        if (loading) {
            load.now = measure_seconds(CLOCK_MONOTONIC);
            fill_send_buffer(link);
        }
        write_link(link);
        if (loading && link->role == PUBLISHER) {
            fill_send_buffer(link);
        }
        bool has_more = link->written < link->out.len;
        waits[i] = (struct pollfd){.fd = link->fd, .events = POLLIN | (has_more ? POLLOUT : 0)};
    }
    (void)poll(waits, load.count, wait_ms);
    load.now = measure_seconds(CLOCK_MONOTONIC);
    for (size_t i = 0; i < load.count; i++) {
        if ((waits[i].revents & ~POLLOUT) != 0) {
            read_link(&load.links[i]);
        }
    }
}

static void open_links(const char *mode, size_t a, size_t b, char **ports, size_t port_count)
{
    bool core = strcmp(mode, "core") == 0;
    enum role first = core ? PUBLISHER : strcmp(mode, "pull") == 0 ? WORKER : REQUESTER;
    load.subscribers = b;
    load.flight = b;
    size_t others = core ? b : strcmp(mode, "request") == 0;
    for (size_t i = 0; i < a + others; i++) {
        open_link(i < a ? first : core ? SUBSCRIBER : RESPONDER, ports[i % port_count]);
    }
    for (size_t i = 0; i < load.count; i++) {
        while (!load.links[i].is_ready) {
            poll_links(false, 100);
        }
    }
    /* nats-server's PONG does not say that its other nodes know. */
    for (double end = load.now + (port_count > 1 ? 0.2 : 0); load.now < end;) {
        poll_links(false, 10);
    }
}

int main(int argc, char **argv)
{
    require(argc >= 7, "usage: queue_load core|request|stream|pull SECONDS BYTES A B PORT...");
    size_t size = strtoul(argv[3], NULL, 10);
    size_t b = strtoul(argv[5], NULL, 10);
    require(b > 0 && b <= FLIGHT_MAX, "B is from 1 to 16384");
    load.payload = bytes_of(memset(mem_alloc(size + 1), 'x', size), size);
    open_links(argv[1], strtoul(argv[4], NULL, 10), b, argv + 6, (size_t)argc - 6);
    double start = load.now;
    double cpu = measure_seconds(CLOCK_PROCESS_CPUTIME_ID);
    for (double end = start + strtod(argv[2], NULL); load.now < end && !load.is_dry;) {
        poll_links(true, 100);
    }
    (void)printf("{\"count\":%llu,\"per_s\":%.0f,\"bad\":%llu,\"p50_us\":%llu,\"p99_us\":%llu,"
                 "\"cpu_s\":%.3f}\n",
                 (unsigned long long)load.received, (double)load.received / (load.now - start),
                 (unsigned long long)load.bad,
                 (unsigned long long)metric_hist_quantile(&load.latency, 0.5),
                 (unsigned long long)metric_hist_quantile(&load.latency, 0.99),
                 measure_seconds(CLOCK_PROCESS_CPUTIME_ID) - cpu);
    return 0;
}
