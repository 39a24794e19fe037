/* Tests of node/peers: two nodes that reach each other only through a third. */
#include "peers_net.h"

#include "crc/crc32c.h"
#include "log/log.h"
#include "mem/mem.h"

#include <fcntl.h>
#include <unistd.h>

enum {
    BULK_BYTES = 8 * 1024 * 1024 /* more than the relay and the kernel buffer */
};

/* Nodes 1 and 3 each have an address for the other at which nothing listens. */
static struct net *net_with_a_broken_link(const struct peers_cfg *limits)
{
    struct net *net = mem_alloc(sizeof(*net));
    net->loop = test_loop();
    for (raft_node_id id = 1; id <= NODES_MAX; id++) {
        (void)end_new(net, id);
    }
    const struct net_addr nowhere = net->ends[3]->addr;
    end_start(net->ends[3], limits);
    end_start(net->ends[2], limits);
    const struct net_addr real = net->ends[3]->addr;
    net->ends[3]->addr = nowhere;
    end_start(net->ends[1], limits);
    net->ends[3]->addr = real;
    return net;
}

static raft_node_id relay_of(const struct end *end, raft_node_id peer)
{
    struct peers_status status;
    assert_int_equal(peers_status_get(end->peers, peer, &status), ERR_OK);
    return status.via;
}

static bool has_lane(const struct end *end, raft_node_id to)
{
    return lanes_send(end->edges[0], (struct lanes_node_thread_address){to, 0}, LANES_PING,
                      BYTES_LITERAL("ping")) == ERR_OK;
}

static void every_channel_is_relayed_and_a_stopped_peer_goes_down(void **state)
{
    (void)state;
    struct net *net = net_with_a_broken_link(&(struct peers_cfg){.lanes = 2});
    struct end *one = net->ends[1];
    struct end *three = net->ends[3];
    LOOP_UNTIL(net->loop, both_up(net, 1, 3));
    assert_int_equal(relay_of(one, 3), 2);
    assert_int_equal(relay_of(three, 1), 2);
    assert_int_equal(relay_of(one, 2), 0);

    for (uint64_t i = 0; i < 100; i++) {
        assert_true(send_number(three, 1, i));
    }
    LOOP_UNTIL(net->loop, one->next == 100);
    uint8_t *data = mem_alloc(BULK_BYTES);
    for (size_t i = 0; i < BULK_BYTES; i += 1021) {
        data[i] = (uint8_t)i;
    }
    LOOP_UNTIL(net->loop, send_bulk(one, 3, bytes_of(data, BULK_BYTES)));
    LOOP_UNTIL(net->loop, three->frames[PEERS_BULK] == 1);
    assert_int_equal(three->last_crc, crc32c(0, data, BULK_BYTES));
    mem_free(data);
    LOOP_UNTIL(net->loop, has_lane(one, 3) && has_lane(three, 1));
    assert_int_equal(net->ends[2]->frames[PEERS_LOG] + net->ends[2]->frames[PEERS_BULK], 0);

    end_stop(three);
    LOOP_UNTIL(net->loop, !one->up[3]);
    assert_int_equal(relay_of(one, 3), 0);
    net_free(net);
}

static void a_node_relays_only_between_its_connected_peers(void **state)
{
    (void)state;
    struct net *net = net_new(3, &NO_LIMITS);
    const uint64_t boot_id = net->ends[1]->hello.boot_id;

    const struct {
        raft_node_id from;
        uint64_t boot_id;
        raft_node_id to;
        uint8_t response;
    } requests[] = {
        {1, boot_id, 3, PEERS_FRAME_RELAY},  {1, boot_id + 1, 3, PEERS_FRAME_REFUSE},
        {9, boot_id, 3, PEERS_FRAME_REFUSE}, {1, boot_id, 9, PEERS_FRAME_REFUSE},
        {1, boot_id, 2, PEERS_FRAME_REFUSE}, {1, boot_id, 1, PEERS_FRAME_REFUSE},
        {0, boot_id, 0, PEERS_FRAME_REFUSE},
    };

    LOOP_UNTIL(net->loop, both_up(net, 1, 2) && both_up(net, 2, 3));
    for (size_t i = 0; i < COUNT_OF(requests); i++) {
        uint8_t body[16];
        uint8_t frame[HEAD + sizeof(body)];
        struct buf response;
        put_u32(body, requests[i].from);
        put_u64(body + 4, requests[i].boot_id);
        put_u32(body + 12, requests[i].to);
        buf_init(&response, 4096);
        int fd = raw_connect(&net->ends[2]->addr);
        raw_send(fd, frame, raw_frame(frame, PEERS_FRAME_RELAY, body, sizeof(body)));
        LOOP_UNTIL(net->loop, raw_ended(fd, &response) || response.len >= HEAD);
        assert_true(response.len >= HEAD);
        assert_int_equal(response.data[4], requests[i].response);
        buf_done(&response);
        (void)close(fd);
    }
    net_free(net);
}

int main(void)
{
    test_skip_without_backend();
    log_init(open("/dev/null", O_WRONLY | O_CLOEXEC), LOG_LEVEL_ERROR);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_relays_only_between_its_connected_peers),
        WITH_SECRET(every_channel_is_relayed_and_a_stopped_peer_goes_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
