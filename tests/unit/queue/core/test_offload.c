/* Tests that a quorum keeps each message while disks fill and recover in any order, and while
 * requests and confirmations are delayed, reordered and lost. */
#include "offload/offload.h"
#include "rnd/rnd.h"
#include "test.h"

enum {
    VOTERS_MAX = 5,
    MESSAGES = 2, /* message N has the Raft index N and the store transaction N */
    PACKETS_MAX = 24,
    SEEDS = 2000,
    STEPS = 400
};

struct replica {
    raft_index applied;
    bool has_skipped[MESSAGES + 1];
    bool is_offloading;
    struct offload_period period;
};

struct packet {
    raft_node_id from;
    raft_node_id to; /* 0 if this slot is free */
    bool is_confirmation;
    struct offload_request request;
};

struct model {
    struct rnd rnd;
    uint32_t voters;
    struct replica replicas[VOTERS_MAX + 1];
    struct packet packets[PACKETS_MAX];
    uint64_t periods;
    uint64_t skips;
};

/* The packet that was in the slot is lost. */
static void send_packet(struct model *model, struct packet packet)
{
    model->packets[rnd_below(&model->rnd, PACKETS_MAX)] = packet;
}

/* Every other voter seems to have space, because reports of full disks can be late. */
static void start_round(struct model *model, raft_node_id id)
{
    struct replica *replica = &model->replicas[id];
    const struct offload_position applied = {replica->applied, replica->applied};
    struct offload_voters voters = {.total = model->voters};
    struct offload_request request;
    for (raft_node_id other = 1; other <= model->voters; other++) {
        if (other != id) {
            voters.storing[voters.storing_count++] = other;
        }
    }
    if (replica->is_offloading &&
        offload_start_round(&replica->period, &voters, applied, &request)) {
        for (uint32_t i = 0; i < voters.storing_count; i++) {
            send_packet(model, (struct packet){id, voters.storing[i], false, request});
        }
    }
}

static bool can_confirm(const struct replica *replica, raft_index index)
{
    bool is_complete = replica->applied >= index;
    for (raft_index message = 1; message <= MESSAGES; message++) {
        is_complete = is_complete && !replica->has_skipped[message];
    }
    return is_complete && !replica->is_offloading;
}

static void deliver_packet(struct model *model)
{
    struct packet *slot = &model->packets[rnd_below(&model->rnd, PACKETS_MAX)];
    const struct packet packet = *slot;
    struct replica *replica = &model->replicas[packet.to];
    *slot = (struct packet){0};
    if (packet.is_confirmation && replica->is_offloading) {
        offload_record_confirmation(&replica->period, packet.from, packet.request);
    } else if (packet.to != 0 && !packet.is_confirmation &&
               can_confirm(replica, packet.request.index)) {
        *slot = (struct packet){packet.to, packet.from, true, packet.request};
    }
}

static void skip_message(struct model *model, struct replica *replica, raft_index message)
{
    if (!offload_may_skip_disk_write(replica->is_offloading ? &replica->period : NULL, message)) {
        return;
    }
    replica->has_skipped[message] = true;
    model->skips++;
    uint32_t copies = 0;
    for (raft_node_id id = 1; id <= model->voters; id++) {
        const struct replica *other = &model->replicas[id];
        copies += other->applied >= message && !other->has_skipped[message] ? 1 : 0;
    }
    assert_in_range(copies, (model->voters / 2) + 1, model->voters);
}

static void take_random_step(struct model *model)
{
    const raft_node_id id = (raft_node_id)rnd_range(&model->rnd, 1, model->voters);
    const raft_index message = rnd_range(&model->rnd, 1, MESSAGES);
    struct replica *replica = &model->replicas[id];
    switch (rnd_below(&model->rnd, 6)) {
    case 0: /* The disk fills or recovers. */
        replica->is_offloading = !replica->is_offloading;
        replica->period = (struct offload_period){.tag = ++model->periods};
        break;
    case 1:
        replica->applied += replica->applied < MESSAGES ? 1 : 0;
        break;
    case 2: /* The repair fetches a message. */
        replica->has_skipped[message] = replica->has_skipped[message] && replica->is_offloading;
        break;
    case 3:
        start_round(model, id);
        break;
    case 4:
        skip_message(model, replica, message);
        break;
    default:
        for (uint64_t count = rnd_below(&model->rnd, PACKETS_MAX); count > 0; count--) {
            deliver_packet(model);
        }
    }
}

static void a_quorum_keeps_each_message_in_any_order_of_events(void **state)
{
    (void)state;
    for (uint32_t voters = 3; voters <= VOTERS_MAX; voters++) {
        uint64_t skips = 0;
        for (uint64_t seed = 1; seed <= SEEDS; seed++) {
            struct model model = {.voters = voters};
            rnd_init(&model.rnd, seed);
            for (int step = 0; step < STEPS; step++) {
                take_random_step(&model);
            }
            skips += model.skips;
        }
        assert_true(skips >= 100);
    }
}

static void only_a_quorum_of_confirmations_from_this_period_counts(void **state)
{
    (void)state;
    const struct offload_voters voters = {{2, 3}, 2, 3};
    const struct offload_position applied = {7, 70};
    struct offload_period earlier = {.tag = 1};
    struct offload_period period = {.tag = 2};
    struct offload_request late;
    struct offload_request request;
    assert_true(offload_start_round(&earlier, &voters, applied, &late));
    assert_true(offload_start_round(&period, &voters, applied, &request));
    offload_record_confirmation(&period, 2, late);
    offload_record_confirmation(&period, 3, request);
    offload_record_confirmation(&period, 3, request);
    assert_false(offload_may_skip_disk_write(&period, 70));
    offload_record_confirmation(&period, 2, request);
    assert_true(offload_may_skip_disk_write(&period, 70));
    assert_false(offload_may_skip_disk_write(&period, 71));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_quorum_keeps_each_message_in_any_order_of_events),
        cmocka_unit_test(only_a_quorum_of_confirmations_from_this_period_counts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
