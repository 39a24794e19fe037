/* Micro-benchmark of node/lanes: messages per second and latency between edges, beside a bare
 * socket.
 *
 * Two nodes in one process, each edge a thread with its loop, over a connection of the loopback. A
 * row sends as many small messages as are taken, then one at a time there and back. "ring" is the
 * way to another edge of the same node, "lane" that to the edge of the other node that holds the
 * connection, "lane, ring" that to another edge there. The bare socket sends the same bytes by
 * blocking calls, one message in a call or as many as fill 16 KiB.
 *
 * usage: lanes [SECONDS [BYTES]]     (defaults 2, 128) */
#include "lanes/lanes.h"

#include "loop/loop.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    BYTES_MAX = 16000,
    EDGES = 2
};

static size_t message_bytes = 128;
static clk_ns run_time = CLK_S(2);

static void require_ok(bool ok, const char *what)
{
    if (!ok) {
        (void)fprintf(stderr, "lanes: %s\n", what);
        exit(1);
    }
}

/* Both ends of a connection over the loopback. */
static void connect_pair(int fds[2])
{
    struct sockaddr_in addr = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t len = sizeof(addr);
    const int yes = 1;
    int listener = socket(AF_INET, SOCK_STREAM, 0);
    fds[0] = socket(AF_INET, SOCK_STREAM, 0);
    require_ok(bind(listener, (struct sockaddr *)&addr, len) == 0 && listen(listener, 1) == 0 &&
                   getsockname(listener, (struct sockaddr *)&addr, &len) == 0 &&
                   connect(fds[0], (struct sockaddr *)&addr, len) == 0,
               "no connection over the loopback");
    fds[1] = accept(listener, NULL, NULL);
    for (int i = 0; i < 2; i++) {
        (void)setsockopt(fds[i], IPPROTO_TCP, TCP_NODELAY, &yes, sizeof(yes));
    }
    (void)close(listener);
}

/* ---- lanes ----------------------------------------------------------------------------------- */

struct edge_thread {
    struct lanes_handler handler;
    struct loop_hook hook;
    struct loop *loop;
    struct lanes *lanes;
    pthread_t thread;
    struct lanes_node_thread_address to; /* node 0: it sends nothing by itself */
    bool echoes;
    bool one_by_one;
    _Atomic uint64_t received;
};

static uint8_t message[BYTES_MAX];

static enum err send_one(struct edge_thread *edge, struct lanes_node_thread_address to)
{
    return lanes_send(edge->lanes, to, LANES_LEASE, bytes_of(message, message_bytes));
}

static void on_message(struct lanes_handler *handler, struct lanes_node_thread_address from,
                       struct bytes body)
{
    struct edge_thread *edge = CONTAINER_OF(handler, struct edge_thread, handler);
    (void)body;
    (void)atomic_fetch_add_explicit(&edge->received, 1, memory_order_relaxed);
    if (edge->echoes || edge->one_by_one) {
        require_ok(send_one(edge, from) == ERR_OK, "one message finds no room");
    }
}

/* As much as is taken in each turn, or the first of those that go there and back. */
static void on_turn_end(struct loop_hook *hook)
{
    struct edge_thread *edge = CONTAINER_OF(hook, struct edge_thread, hook);
    if (edge->one_by_one) {
        if (send_one(edge, edge->to) == ERR_OK) {
            loop_hook_remove(hook);
        }
        return;
    }
    for (int i = 0; i < 1000 && send_one(edge, edge->to) == ERR_OK; i++) {
    }
}

static void on_closed(void *self)
{
    *(bool *)self = true;
}

static void *run_edge(void *argument)
{
    struct edge_thread *edge = argument;
    bool closed = false;
    loop_run(edge->loop);
    loop_hook_remove(&edge->hook);
    lanes_close(edge->lanes, on_closed, &closed);
    while (!closed) {
        loop_turn(edge->loop, CLK_MS(1));
    }
    return NULL;
}

static bool on_lost(void *self, raft_node_id node, uint64_t ticket)
{
    (void)self;
    (void)node;
    (void)ticket;
    return true;
}

static void open_nodes(struct edge_thread edges[2][EDGES])
{
    int fds[EDGES][2];
    for (uint32_t i = 0; i < EDGES; i++) {
        connect_pair(fds[i]);
    }
    for (uint32_t node = 0; node < 2; node++) {
        struct lanes *all[EDGES];
        for (uint32_t i = 0; i < EDGES; i++) {
            struct edge_thread *edge = &edges[node][i];
            struct loop_config config = {.seed = 1};
            struct err_note note;
            require_ok(loop_new(&config, &edge->loop, &note) == ERR_OK, "no loop");
            const struct lanes_cfg cfg = {
                .loop = edge->loop, .node = node + 1, .edge = i, .lost = on_lost};
            edge->lanes = all[i] = lanes_new(&cfg);
            edge->handler.message = on_message;
            lanes_set_handler(edge->lanes, LANES_LEASE, &edge->handler);
        }
        lanes_meet(all, EDGES);
        for (uint32_t i = 0; i < EDGES; i++) {
            const struct peers_lane lane = {.node = 2 - node,
                                            .number = i,
                                            .level = 2,
                                            .dialled = node == 0,
                                            .fd = fds[i][node]};
            lanes_take(all[i], &lane);
        }
    }
}

/* Messages per second that reach the edge `to`. */
static double measure(struct lanes_node_thread_address to, bool one_by_one)
{
    static struct edge_thread edges[2][EDGES];
    memset(edges, 0, sizeof(edges));
    open_nodes(edges);
    struct edge_thread *sender = &edges[0][0];
    struct edge_thread *receiver = &edges[to.node - 1][to.edge];
    sender->to = to;
    sender->one_by_one = one_by_one;
    receiver->echoes = one_by_one;
    loop_hook_add(sender->loop, &sender->hook, on_turn_end);
    for (uint32_t i = 0; i < 2 * EDGES; i++) {
        struct edge_thread *edge = &edges[i / EDGES][i % EDGES];
        require_ok(pthread_create(&edge->thread, NULL, run_edge, edge) == 0, "no thread");
        loop_wake(edge->loop);
    }
    (void)usleep(100000);
    clk_ns begun = loop_clock();
    uint64_t first = atomic_load(&receiver->received);
    (void)usleep((useconds_t)(run_time / 1000));
    double count = (double)(atomic_load(&receiver->received) - first);
    double seconds = (double)(loop_clock() - begun) / 1e9;
    for (uint32_t i = 0; i < 2 * EDGES; i++) {
        loop_stop(edges[i / EDGES][i % EDGES].loop);
    }
    for (uint32_t i = 0; i < 2 * EDGES; i++) {
        require_ok(pthread_join(edges[i / EDGES][i % EDGES].thread, NULL) == 0, "no end");
    }
    for (uint32_t i = 0; i < 2 * EDGES; i++) {
        lanes_free(edges[i / EDGES][i % EDGES].lanes);
        loop_free(edges[i / EDGES][i % EDGES].loop);
    }
    return count / seconds;
}

/* ---- a bare socket --------------------------------------------------------------------------- */

struct raw_socket_side {
    int fd;
    size_t at_once; /* bytes of a call */
    bool echoes;
};

static void *run_raw_socket_side(void *argument)
{
    const struct raw_socket_side *bare = argument;
    static uint8_t data[64 * 1024];
    ssize_t got = 1;
    while (got > 0) {
        got = bare->echoes ? recv(bare->fd, data, bare->at_once, MSG_WAITALL)
                           : send(bare->fd, data, bare->at_once, MSG_NOSIGNAL);
        if (bare->echoes && got > 0) {
            got = send(bare->fd, data, (size_t)got, MSG_NOSIGNAL);
        }
    }
    return NULL;
}

static double measure_raw_socket(size_t at_once, bool one_by_one)
{
    static uint8_t data[64 * 1024];
    int fds[2];
    connect_pair(fds);
    struct raw_socket_side bare = {.fd = fds[1], .at_once = at_once, .echoes = one_by_one};
    pthread_t thread;
    require_ok(pthread_create(&thread, NULL, run_raw_socket_side, &bare) == 0, "no thread");
    clk_ns begun = loop_clock();
    double bytes = 0;
    while (loop_clock() - begun < run_time) {
        if (one_by_one) {
            require_ok(send(fds[0], data, at_once, MSG_NOSIGNAL) > 0, "the socket has ended");
        }
        ssize_t got =
            recv(fds[0], data, one_by_one ? at_once : sizeof(data), one_by_one ? MSG_WAITALL : 0);
        require_ok(got > 0, "the socket has ended");
        bytes += (double)got;
    }
    double seconds = (double)(loop_clock() - begun) / 1e9;
    (void)close(fds[0]); /* with what was not read: that ends a send that waits, too */
    require_ok(pthread_join(thread, NULL) == 0, "no end");
    (void)close(fds[1]);
    return bytes / (double)message_bytes / seconds;
}

static void print_result_row(const char *name, double many, double one)
{
    (void)printf("| %s | %.0f | %.1f |\n", name, many, 1e6 / one);
    (void)fflush(stdout);
}

int main(int argc, char **argv)
{
    run_time = argc > 1 ? CLK_S((clk_ns)strtoul(argv[1], NULL, 10)) : run_time;
    message_bytes = argc > 2 ? strtoul(argv[2], NULL, 10) : message_bytes;
    require_ok(run_time > 0 && message_bytes > 0 && message_bytes <= BYTES_MAX,
               "usage: lanes [SECONDS [BYTES]]");
    (void)printf("| way, %zu B | messages/s | there and back, us |\n|---|---|---|\n",
                 message_bytes);
    print_result_row("bare socket, a call each", measure_raw_socket(message_bytes, false),
                     measure_raw_socket(message_bytes, true));
    size_t together = (16384 / message_bytes + 1) * message_bytes;
    print_result_row("bare socket, 16 KiB a call", measure_raw_socket(together, false),
                     measure_raw_socket(message_bytes, true));
    print_result_row("ring", measure((struct lanes_node_thread_address){1, 1}, false),
                     measure((struct lanes_node_thread_address){1, 1}, true));
    print_result_row("lane", measure((struct lanes_node_thread_address){2, 0}, false),
                     measure((struct lanes_node_thread_address){2, 0}, true));
    print_result_row("lane, ring", measure((struct lanes_node_thread_address){2, 1}, false),
                     measure((struct lanes_node_thread_address){2, 1}, true));
    return 0;
}
