/* Rig of the tests of node/peers: see peers_net.h. */
#include "peers_net.h"

#include "crc/crc32c.h"
#include "level/level.h"
#include "mem/mem.h"

#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>

static void env_hello(void *self, raft_node_id to, struct engine_hello *ret_hello)
{
    (void)to;
    const struct end *end = self;
    *ret_hello = end->hello;
}

/* As the engine does it: a node without a cluster, and one of the same, are welcome. */
static enum err env_up(void *self, const struct engine_hello *hello, bool *ret_trusted,
                       struct err_note *note)
{
    struct end *end = self;
    assert_false(end->up[hello->node]);
    if (end->refuses) {
        end->refusals++;
        return err_note_set(note, ERR_DENIED, "node %u wants nobody", end->id);
    }
    bool both_belong = hello->cluster_id != 0 && end->hello.cluster_id != 0;
    if (both_belong && hello->cluster_id != end->hello.cluster_id) {
        return err_note_set(note, ERR_MISMATCH, "node %u belongs to cluster %llu", hello->node,
                            (unsigned long long)hello->cluster_id);
    }
    end->up[hello->node] = true;
    end->ups[hello->node]++;
    end->heard[hello->node] = *hello;
    *ret_trusted = !end->distrusts;
    return ERR_OK;
}

static void env_down(void *self, raft_node_id node)
{
    struct end *end = self;
    assert_true(end->up[node]);
    end->up[node] = false;
    end->downs[node]++;
    for (uint32_t i = 0; i < end->edge_count; i++) {
        lanes_drop(end->edges[i], node);
    }
}

/* A test frame is a number, then filling. */
static enum err env_frame(void *self, raft_node_id from, enum peers_channel channel, uint8_t kind,
                          struct bytes body)
{
    struct end *end = self;
    assert_true(end->up[from]);
    if (kind == PEERS_FRAME_NEWS) {
        end->news++;
        return ERR_OK;
    }
    assert_int_equal(kind, KIND_TEST);
    end->frames[channel]++;
    end->bytes += body.len;
    end->last_crc = crc32c(0, body.data, body.len);
    if (channel == PEERS_LOG && body.len >= 8) {
        assert_int_equal(get_u64(body.data), end->next);
        end->next++;
    }
    if (end->resets_on_frame) {
        end->resets_on_frame = false;
        peers_reset(end->peers, from);
    }
    return end->frame_answer;
}

static void env_join(void *self, uint64_t ticket, struct bytes body)
{
    struct end *end = self;
    struct buf answer;
    buf_init(&answer, PEERS_JOINED_BYTES_MAX);
    end->joins_asked++;
    if (end->look != NULL && peers_look_ask_decode(body, &end->asked.storage_id)) {
        peers_look_encode(end->look, &answer);
    } else if (peers_join_ask_decode(body, &end->asked) != ERR_OK) {
        peers_join_refusal_encode(PEERS_JOIN_REFUSED, "malformed", &answer);
    } else if (end->joins_put_off > 0) {
        end->joins_put_off--;
        peers_join_refusal_encode(PEERS_JOIN_LATER, "no leader", &answer);
    } else if (end->join_status == PEERS_JOIN_REFUSED) {
        peers_join_refusal_encode(PEERS_JOIN_REFUSED, "the name is taken", &answer);
    } else {
        struct peers_join_answer welcome = {
            .cluster_id = CLUSTER, .node = 77, .name = "n77", .count = 1};
        welcome.known[0] = (struct peers_known){.id = end->id, .addr = "127.0.0.1:8300"};
        assert_int_equal(bytes_to_cstr(end->asked.name, end->asked_name, PEERS_NAME_MAX), ERR_OK);
        peers_join_welcome_encode(&welcome, &answer);
    }
    peers_answer_join(end->peers, ticket + 1, buf_bytes(&answer)); /* nobody's */
    peers_answer_join(end->peers, ticket, buf_bytes(&answer));
    buf_done(&answer);
}

static void env_lane(void *self, const struct peers_lane *lane)
{
    struct end *end = self;
    assert_true(end->up[lane->node]);
    lanes_take(end->edges[lane->number % end->edge_count], lane);
}

static bool on_lane_lost(void *self, raft_node_id node, uint64_t ticket)
{
    struct end *end = self;
    if (end->peers != NULL) {
        peers_lane_lost(end->peers, node, ticket);
    }
    return true;
}

static void start_edges(struct end *end)
{
    for (uint32_t i = 0; i < end->edge_count; i++) {
        const struct lanes_cfg cfg = {.loop = end->net->loop,
                                      .node = end->id,
                                      .edge = i,
                                      .controller_thread = end->edge_count - 1,
                                      .self = end,
                                      .lost = on_lane_lost};
        end->edges[i] = lanes_new(&cfg);
    }
    lanes_meet(end->edges, end->edge_count);
}

static void on_lanes_closed(void *self)
{
    ((struct end *)self)->lanes_closed = true;
}

static void stop_edges(struct end *end)
{
    for (uint32_t i = 0; i < end->edge_count; i++) {
        end->lanes_closed = false;
        lanes_close(end->edges[i], on_lanes_closed, end);
        LOOP_UNTIL(end->net->loop, end->lanes_closed);
    }
    for (uint32_t i = 0; i < end->edge_count; i++) {
        lanes_free(end->edges[i]);
    }
}

static void on_peers_closed(void *self)
{
    struct end *end = self;
    assert_false(end->closed);
    end->closed = true;
}

/* Of all ends that have none of their own. */
const struct secret_ring *common_secret;
const struct secret_ring NO_SECRET;
const struct secret_ring RING_A = {.count = 1, .at = {{{1}}}};
const struct secret_ring RING_B = {.count = 1, .at = {{{2}}}};
const struct secret_ring RING_AB = {.count = 2, .at = {{{1}}, {{2}}}};
const struct secret_ring RING_BA = {.count = 2, .at = {{{2}}, {{1}}}};

int with_secret(void **state)
{
    (void)state;
    common_secret = &RING_A;
    return 0;
}

int without_secret(void **state)
{
    (void)state;
    common_secret = NULL;
    return 0;
}

struct peers_env end_env(struct end *end)
{
    return (struct peers_env){.self = end,
                              .hello = env_hello,
                              .up = env_up,
                              .down = env_down,
                              .frame = env_frame,
                              .join = env_join,
                              .lane = env_lane};
}

void end_start(struct end *end, const struct peers_cfg *limits)
{
    struct peers_cfg cfg = *limits;
    cfg.secret = end->secret != NULL ? end->secret : common_secret;
    cfg.self = end->id;
    cfg.listen = end->addr;
    for (raft_node_id id = 1; id <= NODES_MAX; id++) {
        if (id != end->id && end->net->ends[id] != NULL) {
            cfg.peers[cfg.peer_count].id = id;
            cfg.peers[cfg.peer_count].addr = end->net->ends[id]->addr;
            cfg.peer_count++;
        }
    }
    const struct peers_env env = end_env(end);
    struct err_note note = {0};
    end->edge_count = cfg.lanes;
    start_edges(end);
    end->closed = false;
    enum err err = peers_new(end->net->loop, &cfg, &env, &end->peers, &note);
    if (err != ERR_OK) {
        fail_msg("%s", note.text);
    }
    end->addr = peers_listen_addr(end->peers);
}

void end_stop(struct end *end)
{
    peers_close(end->peers, on_peers_closed, end);
    LOOP_UNTIL(end->net->loop, end->closed);
    stop_edges(end);
    peers_free(end->peers);
    end->peers = NULL;
}

struct end *end_new(struct net *net, raft_node_id id)
{
    struct end *end = mem_alloc(sizeof(*end));
    end->net = net;
    end->id = id;
    end->hello = (struct engine_hello){.node = id,
                                       .cluster_id = CLUSTER,
                                       .storage_id = 1000 + id,
                                       .boot_count = 3,
                                       .durable_seq = 40 + id,
                                       .start_seq = 38 + id,
                                       .boot_id = 6 + id,
                                       .fresh = id == 2,
                                       .level = LEVEL_NEWEST};
    assert_int_equal(net_addr_parse(BYTES_LITERAL("127.0.0.1:0"), &end->addr), ERR_OK);
    net->ends[id] = end;
    return end;
}

const struct peers_cfg NO_LIMITS;

/* The highest id first: those below need its port. */
struct net *net_new(raft_node_id count, const struct peers_cfg *limits)
{
    struct net *net = mem_alloc(sizeof(*net));
    net->loop = test_loop();
    for (raft_node_id id = count; id >= 1; id--) {
        (void)end_new(net, id);
    }
    for (raft_node_id id = count; id >= 1; id--) {
        end_start(net->ends[id], limits);
    }
    return net;
}

void net_free(struct net *net)
{
    for (raft_node_id id = 1; id <= NODES_MAX; id++) {
        if (net->ends[id] != NULL) {
            if (net->ends[id]->peers != NULL) {
                end_stop(net->ends[id]);
            }
            mem_free(net->ends[id]);
        }
    }
    assert_int_equal(loop_active_count(net->loop), 0);
    loop_free(net->loop);
    mem_free(net);
}

bool both_up(const struct net *net, raft_node_id a, raft_node_id b)
{
    return net->ends[a]->up[b] && net->ends[b]->up[a];
}

/* The connection for BULK comes after the one for LOG. */
bool send_bulk(struct end *end, raft_node_id to, struct bytes body)
{
    return peers_send(end->peers, to, PEERS_BULK, KIND_TEST, body);
}

bool send_number(struct end *end, raft_node_id to, uint64_t number)
{
    uint8_t body[8];
    put_u64(body, number);
    return peers_send(end->peers, to, PEERS_LOG, KIND_TEST, bytes_of(body, sizeof(body)));
}

int raw_connect(const struct net_addr *addr)
{
    int fd = -1;
    assert_int_equal(net_socket(addr, &fd), ERR_OK);
    if (connect(fd, &addr->sa.any, addr->len) != 0) {
        assert_int_equal(errno, EINPROGRESS);
        struct pollfd p = {.fd = fd, .events = POLLOUT};
        assert_int_equal(poll(&p, 1, 10000), 1);
    }
    return fd;
}

void raw_send(int fd, const void *data, size_t len)
{
    assert_int_equal(send(fd, data, len, MSG_NOSIGNAL), (ssize_t)len);
}

/* True once the other side has closed; collects what it said before. */
bool raw_ended(int fd, struct buf *said)
{
    uint8_t data[4096];
    ssize_t n = recv(fd, data, sizeof(data), MSG_DONTWAIT);
    if (n > 0) {
        assert_int_equal(buf_append(said, bytes_of(data, (size_t)n)), ERR_OK);
        return false;
    }
    return n == 0 || errno == ECONNRESET;
}

size_t raw_frame(uint8_t *dest, uint8_t kind, const void *body, size_t len)
{
    put_u32(dest, (uint32_t)len);
    dest[4] = kind;
    put_u32(dest + 5, crc32c(crc32c(0, dest, 5), body, len));
    memcpy(dest + HEAD, body, len);
    return HEAD + len;
}
