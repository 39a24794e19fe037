/* Claims about what idle groups cost in core/raft: three hosts with a thousand groups each, a
 * network without delay, disks that are done at once. What is measured is printed; run the
 * program of a release build for figures without sanitizers. */
#include "raft/raft.h"

#include "mem/mem.h"
#include "test.h"

#include <malloc.h>
#include <time.h>

enum {
    NODES = 3,
    GROUPS = 1000,
    EFFECTS = 256,
    QUEUE_MAX = 65536,
    ENTRIES_MAX = 16,
    BYTES_MAX = 1024, /* per quiet group */
};

struct letter {
    struct raft_msg msg;
    uint32_t count;
    raft_term terms[ENTRIES_MAX];
};

struct trio {
    struct raft_host *hosts[NODES + 1];
    struct letter queue[QUEUE_MAX]; /* a ring */
    uint32_t head;
    uint32_t count;
    clk_ns now;
    uint64_t sent;
    uint64_t wakes;
};

/* ---- three nodes ----------------------------------------------------------------------------- */

static struct raft_config everybody(void)
{
    struct raft_config config = {.count = NODES};
    for (uint32_t i = 0; i < NODES; i++) {
        config.members[i] =
            (struct raft_member){.node = i + 1, .role = RAFT_VOTER, .storage_id = 101 + i};
    }
    return config;
}

static void post(struct trio *t, raft_node_id from, const struct raft_effect *fx)
{
    assert_true(t->count < QUEUE_MAX);
    struct letter *letter = &t->queue[(t->head + t->count++) % QUEUE_MAX];
    *letter = (struct letter){.msg = fx->msg};
    for (raft_index i = fx->first; fx->first != 0 && i <= fx->last; i++) {
        assert_true(letter->count < ENTRIES_MAX);
        letter->terms[letter->count++] = raft_term_at(t->hosts[from], fx->group, i);
    }
    if (fx->first != 0) {
        raft_sent(t->hosts[from], fx->group, fx->msg.to, fx->last, 0);
    }
    t->sent++;
}

static void feed(struct trio *t, raft_node_id node, const struct raft_input *input)
{
    assert_int_equal(raft_feed(t->hosts[node], t->now, input, NULL), ERR_OK);
}

static void drain(struct trio *t, raft_node_id node)
{
    struct raft_effect fx;
    uint64_t written = 0;
    while (raft_drain(t->hosts[node], t->now, &fx, 1) == 1) {
        if (fx.kind == RAFT_FX_WAL) {
            written = fx.wal_seq;
            feed(t, node, &(struct raft_input){.kind = RAFT_IN_DURABLE, .wal_seq = written});
        } else if (fx.kind == RAFT_FX_SEND) {
            post(t, node, &fx);
        } else if (fx.kind == RAFT_FX_APPLY) {
            feed(
                t, node,
                &(struct raft_input){.kind = RAFT_IN_APPLIED, .group = fx.group, .index = fx.last});
        }
    }
}

static void deliver(struct trio *t)
{
    while (t->count > 0) {
        const struct letter letter = t->queue[t->head];
        t->head = (t->head + 1) % QUEUE_MAX;
        t->count--;
        if (t->hosts[letter.msg.to] == NULL) {
            continue;
        }
        struct raft_entry_info infos[ENTRIES_MAX];
        for (uint32_t i = 0; i < letter.count; i++) {
            infos[i] = (struct raft_entry_info){.term = letter.terms[i], .kind = RAFT_ENTRY_NOOP};
        }
        feed(t, letter.msg.to,
             &(struct raft_input){.kind = RAFT_IN_MSG,
                                  .msg = &letter.msg,
                                  .entries = infos,
                                  .entry_count = letter.count});
        drain(t, letter.msg.to);
    }
}

static void run(struct trio *t, clk_ns length)
{
    clk_ns until = t->now + length;
    for (;;) {
        raft_node_id next = 0;
        clk_ns at = CLK_NEVER;
        for (raft_node_id node = 1; node <= NODES; node++) {
            if (t->hosts[node] != NULL && raft_deadline(t->hosts[node]) < at) {
                at = raft_deadline(t->hosts[node]);
                next = node;
            }
        }
        if (at > until) {
            t->now = until;
            return;
        }
        t->now = at > t->now ? at : t->now;
        t->wakes++;
        feed(t, next, &(struct raft_input){.kind = RAFT_IN_WAKE});
        drain(t, next);
        deliver(t);
    }
}

static void open_groups(struct trio *t, raft_node_id node, uint32_t groups)
{
    const struct raft_term_run term = {.first = 1, .term = 1};
    const struct raft_boot_config config = {.index = 1, .config = everybody()};
    for (raft_group_id group = 1; group <= groups; group++) {
        struct raft_boot boot = {.group = group,
                                 .hard_state = {.term = 1},
                                 .last_index = 1,
                                 .runs = &term,
                                 .run_count = 1,
                                 .configs = &config,
                                 .config_count = 1};
        assert_int_equal(raft_group_open(t->hosts[node], t->now, &boot), ERR_OK);
    }
}

static struct trio *trio_new(uint32_t groups)
{
    struct trio *t = mem_alloc(sizeof(*t));
    t->now = CLK_S(1);
    for (raft_node_id node = 1; node <= NODES; node++) {
        struct raft_host_cfg cfg = {.self = node,
                                    .storage_id = 100 + node,
                                    .boot_count = 1,
                                    .groups_max = groups,
                                    .heartbeat = CLK_MS(50),
                                    .election_min = CLK_MS(300),
                                    .election_max = CLK_MS(600),
                                    .inflight_msgs_max = 256,
                                    .inflight_bytes_max = 1 << 22,
                                    .reads_max = 4096,
                                    .uncommitted_bytes_max = 1 << 22,
                                    .seed = node,
                                    .quiet_after = CLK_S(1)};
        t->hosts[node] = raft_host_new(&cfg);
        for (raft_node_id peer = 1; peer <= NODES; peer++) {
            if (peer != node) {
                feed(t, node,
                     &(struct raft_input){.kind = RAFT_IN_PEER_UP,
                                          .node = peer,
                                          .storage_id = 100 + peer,
                                          .trusted = true});
            }
        }
    }
    return t;
}

static void trio_free(struct trio *t)
{
    for (raft_node_id node = 1; node <= NODES; node++) {
        raft_host_free(t->hosts[node]);
    }
    mem_free(t);
}

static uint32_t count_if(const struct trio *t, uint32_t groups,
                         bool (*is)(const struct raft_view *view))
{
    uint32_t count = 0;
    for (raft_node_id node = 1; node <= NODES; node++) {
        for (raft_group_id group = 1; t->hosts[node] != NULL && group <= groups; group++) {
            struct raft_view view;
            assert_int_equal(raft_view(t->hosts[node], group, &view), ERR_OK);
            count += is(&view) ? 1 : 0;
        }
    }
    return count;
}

static bool is_quiet(const struct raft_view *view)
{
    return view->quiet;
}

static bool leads(const struct raft_view *view)
{
    return view->leads_safely;
}

/* ---- what they cost -------------------------------------------------------------------------- */

size_t __sanitizer_get_current_allocated_bytes(void) __attribute__((weak));

static size_t allocated(void)
{
    if (__sanitizer_get_current_allocated_bytes != NULL) {
        return __sanitizer_get_current_allocated_bytes();
    }
    struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}

static void quiet_group_takes_less_than_1_kib(void **state)
{
    (void)state;
    struct trio *t = trio_new(GROUPS);
    size_t before = allocated();
    for (raft_node_id node = 1; node <= NODES; node++) {
        open_groups(t, node, GROUPS);
    }
    run(t, CLK_MS(900));
    size_t awake = allocated() - before;
    run(t, CLK_S(10));
    assert_int_equal(count_if(t, GROUPS, is_quiet), NODES * GROUPS);
    size_t quiet = allocated() - before;
    print_message("bytes per group and node: %zu awake, %zu quiet\n", awake / (NODES * GROUPS),
                  quiet / (NODES * GROUPS));
    assert_true(quiet / (NODES * GROUPS) < BYTES_MAX);
    trio_free(t);
}

static double cpu_seconds(void)
{
    struct timespec now;
    assert_int_equal(clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now), 0);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* Messages, and times that a host is woken, in an hour. */
static uint64_t hour_of(uint32_t groups, uint64_t *ret_wakes)
{
    struct trio *t = trio_new(groups);
    for (raft_node_id node = 1; node <= NODES; node++) {
        open_groups(t, node, groups);
    }
    run(t, CLK_S(10));
    assert_int_equal(count_if(t, groups, is_quiet), NODES * groups);
    t->sent = 0;
    t->wakes = 0;
    double start = cpu_seconds();
    run(t, CLK_S(3600));
    print_message("%u groups: %.2f us of CPU a second for %d nodes, %.1f messages, %.1f wakes\n",
                  groups, (cpu_seconds() - start) * 1e6 / 3600, NODES, (double)t->sent / 3600,
                  (double)t->wakes / 3600);
    uint64_t sent = t->sent;
    *ret_wakes = t->wakes;
    trio_free(t);
    return sent;
}

static void a_thousand_quiet_groups_say_no_more_than_thirty(void **state)
{
    (void)state;
    uint64_t few_wakes = 0;
    uint64_t many_wakes = 0;
    uint64_t few = hour_of(30, &few_wakes); /* so many that each node leads some */
    uint64_t many = hour_of(GROUPS, &many_wakes);
    assert_in_range(many, few - few / 100, few + few / 100);
    assert_in_range(many_wakes, few_wakes - few_wakes / 100, few_wakes + few_wakes / 100);
}

/* ---- all at once ----------------------------------------------------------------------------- */

static void groups_that_lose_their_leader_at_once_find_others_at_once(void **state)
{
    (void)state;
    struct trio *t = trio_new(GROUPS);
    for (raft_node_id node = 1; node <= NODES; node++) {
        open_groups(t, node, GROUPS);
    }
    run(t, CLK_S(10));
    assert_int_equal(count_if(t, GROUPS, leads), GROUPS);
    raft_host_free(t->hosts[1]);
    t->hosts[1] = NULL;
    t->sent = 0;
    t->wakes = 0;
    uint32_t left = GROUPS - count_if(t, GROUPS, leads);
    feed(t, 2, &(struct raft_input){.kind = RAFT_IN_PEER_DOWN, .node = 1});
    feed(t, 3, &(struct raft_input){.kind = RAFT_IN_PEER_DOWN, .node = 1});
    run(t, CLK_MS(60));
    uint32_t found = left - (GROUPS - count_if(t, GROUPS, leads));
    print_message("%u of %u groups have another leader after 60 ms: %.1f messages for each, %u "
                  "turns in all\n",
                  found, left, (double)t->sent / left, (unsigned)t->wakes);
    assert_true(left > GROUPS / 10);
    assert_int_equal(found, left);
    run(t, CLK_S(2));
    assert_int_equal(count_if(t, GROUPS, leads), GROUPS);
    trio_free(t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(quiet_group_takes_less_than_1_kib),
        cmocka_unit_test(a_thousand_quiet_groups_say_no_more_than_thirty),
        cmocka_unit_test(groups_that_lose_their_leader_at_once_find_others_at_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
