/* Fuzz target for whole NATS connections: the frontend and the broker, with sockets on loopback and
 * a node in memory (mem_node.h). JetStream does not run; fuzz_jetstream covers it.
 *
 * The first byte of the input selects the size of each send, and whether clients must log in. The
 * rest is sent by two clients, which take turns at each "|". For any input:
 *   - the server writes only valid server operations, and INFO first;
 *   - the server closes a connection after the client has finished sending;
 *   - another client is still served afterwards;
 *   - the frontend stops, and leaves nothing on the event loop. */
#include "broker/broker.h"
#include "lanes/lanes.h"
#include "log/log.h"
#include "mem_node.h"
#include "nats/nats.h"
#include "natsmsg/natsmsg.h"
#include "node/node_ext.h"

#include <errno.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    INPUT_MAX = 4096,
    OUTPUT_MAX = 64 << 20,
    TURNS_MAX = 30000, /* most of these turns wait for 1 ms */
    PIECE_BITS = 3,
    LOGIN_BIT = 4
};

struct client {
    int fd;
    bool is_closed; /* by the server */
    struct buf received;
    size_t parsed;
    uint32_t messages;
};

static struct loop *loop;
static struct node *memory_node;
static struct broker *edge_broker;
static bool is_stopped;

/* ---- the parts of a node that mem_node.c lacks: a single edge has no lanes ------------------- */

void node_broker_set(struct node_edge *edge, struct broker *broker)
{
    (void)edge;
    edge_broker = broker;
}

struct broker *node_broker(const struct node_edge *edge)
{
    (void)edge;
    return edge_broker;
}

struct lanes *node_lanes(const struct node_edge *edge)
{
    (void)edge;
    return NULL;
}

/* Only bcrypt passwords need jobs, and no user has one. */
struct jobs *node_jobs(const struct node_edge *edge)
{
    (void)edge;
    return NULL;
}

const struct lanes_message_kind_limits *lanes_limits_of_message_kind(enum lanes_message_kind kind)
{
    static const struct lanes_message_kind_limits row = {.max = OUTPUT_MAX};
    (void)kind;
    return &row;
}

void lanes_set_handler(struct lanes *lanes, enum lanes_message_kind kind,
                       struct lanes_handler *handler)
{
    (void)lanes;
    (void)kind;
    (void)handler;
}

enum err lanes_send(struct lanes *lanes, struct lanes_node_thread_address to,
                    enum lanes_message_kind kind, struct bytes body)
{
    (void)lanes;
    (void)to;
    (void)kind;
    (void)body;
    return ERR_NOT_FOUND;
}

/* ---- clients --------------------------------------------------------------------------------- */

static void open_client(struct client *client, const struct net_addr *addr)
{
    const struct linger reset = {.l_onoff = 1};
    *client = (struct client){.fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
    CHECK(client->fd >= 0 && connect(client->fd, &addr->sa.any, addr->len) == 0);
    CHECK(setsockopt(client->fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset)) == 0);
    CHECK(setsockopt(client->fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)) == 0);
    buf_init(&client->received, OUTPUT_MAX);
}

static void check_received(struct client *client)
{
    const struct natsmsg_limits limits = {.line_max = OUTPUT_MAX, .payload_max = INPUT_MAX};
    while (client->parsed < client->received.len) {
        struct natsmsg_op op;
        size_t size = 0;
        const enum natsmsg_parse_result result = natsmsg_parse(
            bytes_from(buf_bytes(&client->received), client->parsed), &limits, &op, &size);
        if (result == NATSMSG_MORE) {
            return;
        }
        CHECK(result == NATSMSG_WHOLE && op.verb >= NATSMSG_PING);
        CHECK(client->parsed > 0 || op.verb == NATSMSG_INFO);
        client->messages += op.verb == NATSMSG_MSG;
        client->parsed += size;
    }
}

static void run_turn(struct client *client, size_t turns_so_far)
{
    static uint8_t data[65536];
    CHECK(turns_so_far < TURNS_MAX);
    mem_node_turn(memory_node, turns_so_far > 10 ? CLK_MS(1) : 0);
    while (!client->is_closed) {
        const ssize_t count = recv(client->fd, data, sizeof(data), MSG_DONTWAIT);
        if (count < 0 && errno == EAGAIN) {
            break;
        }
        client->is_closed = count <= 0;
        CHECK_OK(buf_append(&client->received, bytes_of(data, count > 0 ? (size_t)count : 0)));
    }
    check_received(client);
}

static void send_in_pieces(struct client *client, struct bytes data, size_t piece)
{
    for (size_t at = 0; at < data.len && !client->is_closed; at += piece) {
        (void)send(client->fd, data.data + at, min_u64(piece, data.len - at),
                   MSG_DONTWAIT | MSG_NOSIGNAL);
        run_turn(client, 0);
    }
}

static void finish_client(struct client *client)
{
    (void)shutdown(client->fd, SHUT_WR);
    for (size_t turns = 0; !client->is_closed; turns++) {
        run_turn(client, turns);
    }
    (void)close(client->fd);
    buf_done(&client->received);
}

static void check_still_serving(const struct net_addr *addr)
{
    struct client client;
    open_client(&client, addr);
    send_in_pieces(&client,
                   BYTES_LITERAL("CONNECT {\"user\":\"u\",\"pass\":\"p\"}\r\n"
                                 "SUB a 1\r\nPUB a 1\r\nx\r\n"),
                   INPUT_MAX);
    for (size_t turns = 0; client.messages == 0; turns++) {
        CHECK(!client.is_closed);
        run_turn(&client, turns);
    }
    finish_client(&client);
}

/* ---- the server ------------------------------------------------------------------------------ */

/* Defines the user "u" with the password "p", who may not use the subjects "secret.>". */
static enum err read_users(struct nats_users_loader *source, struct nats_users **ret_users,
                           struct err_note *note)
{
    static struct nats_permission_rule secrets;
    static struct nats_user user;
    (void)source;
    (void)note;
    secrets = (struct nats_permission_rule){.filter = BYTES_LITERAL("secret.>")};
    user = (struct nats_user){.name = BYTES_LITERAL("u"),
                              .secret = BYTES_LITERAL("p"),
                              .publish.deny = &secrets,
                              .subscribe.deny = &secrets};
    *ret_users = mem_alloc(sizeof(**ret_users));
    (*ret_users)->first = &user;
    return ERR_OK;
}

static struct nats_frontend *start_server(bool has_users, struct net_addr *ret_addr)
{
    static struct nats_users_loader users = {.read = read_users};
    const struct loop_config config = {.backend = LOOP_BACKEND_EPOLL, .seed = 1};
    struct nats_cfg cfg = {.limits = NATS_LIMITS_DEFAULT, .users = has_users ? &users : NULL};
    struct err_note note = {{0}};
    struct nats_frontend *nats = NULL;
    cfg.limits.payload_max = 256;
    cfg.limits.line_max = 256;
    cfg.limits.subscriptions_max = 8;
    cfg.limits.hello_ms = 60000;
    log_init(STDERR_FILENO, LOG_LEVEL_ERROR);
    CHECK(loop != NULL || loop_new(&config, &loop, &note) == ERR_OK);
    memory_node = mem_node_new(loop);
    broker_open(node_edge_at(memory_node, 0));
    CHECK_OK(net_addr_parse(BYTES_LITERAL("127.0.0.1:0"), &cfg.addr));
    CHECK_OK(net_settle(&cfg.addr, &note));
    CHECK_OK(nats_start(memory_node, &cfg, &(struct nats_dependencies){.tls = NULL}, &nats, &note));
    *ret_addr = cfg.addr;
    return nats;
}

static void on_stopped(void *self)
{
    (void)self;
    is_stopped = true;
}

static void stop_server(struct nats_frontend *nats)
{
    is_stopped = false;
    nats_stop(nats, on_stopped, NULL);
    for (size_t turns = 0; !is_stopped; turns++) {
        CHECK(turns < TURNS_MAX);
        mem_node_turn(memory_node, turns > 10 ? CLK_MS(1) : 0);
    }
    broker_close(node_edge_at(memory_node, 0));
    CHECK(loop_active_count(loop) == 0);
    nats_free(nats);
    mem_node_free(memory_node);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const size_t pieces[PIECE_BITS + 1] = {INPUT_MAX, 1, 7, 100};
    struct client clients[2];
    struct net_addr addr;
    if (size == 0 || size > INPUT_MAX) {
        return 0;
    }
    struct nats_frontend *nats = start_server((data[0] & LOGIN_BIT) != 0, &addr);
    open_client(&clients[0], &addr);
    open_client(&clients[1], &addr);
    struct bytes rest = bytes_of(data + 1, size - 1);
    for (size_t turn = 0; rest.len > 0; turn++) {
        const size_t len = bytes_find(rest, '|');
        send_in_pieces(&clients[turn % 2], bytes_of(rest.data, len), pieces[data[0] & PIECE_BITS]);
        rest = bytes_from(rest, min_u64(len + 1, rest.len));
    }
    finish_client(&clients[0]);
    finish_client(&clients[1]);
    check_still_serving(&addr);
    stop_server(nats);
    return 0;
}
