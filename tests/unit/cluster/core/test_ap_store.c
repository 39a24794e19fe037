/* The AP store: claims about core/ap_store, on a few nodes whose messages take a millisecond. */
#include "ap_store/ap_store.h"
#include "mem/mem.h"
#include "test.h"

#include <stdio.h>

enum {
    NODES_MAX = 32,
    MESSAGE_TYPES = 8,
    LEASE_MS = 10000
};

#define WALL_AT_START UINT64_C(1700000000000)

struct host {
    uint32_t id;
    struct ap_store *store; /* NULL: down */
    bool paused;
    bool is_released; /* sends only the heartbeats of the released versions */
    int64_t skew_ms;
    bool is_slow; /* its suspicion clock runs at a quarter of the speed */
    clk_ns lag;
    struct buf inbox; /* sender, message */
    struct buf file;
    uint32_t changes;
    uint32_t lapses_shown;
};

static struct {
    struct host hosts[NODES_MAX + 1];
    uint32_t count;
    uint32_t left; /* so many of the first are no members any more */
    uint32_t records_max;
    uint32_t starts;
    clk_ns now;
    bool cut[NODES_MAX + 1][NODES_MAX + 1];
    uint64_t grant_ms; /* to what has not lapsed yet */
    bool postpones;
    bool holds;
    uint64_t sent_bytes;

    struct {
        uint8_t data[128];
        size_t len;
    } samples[MESSAGE_TYPES + 1]; /* the longest short one of each type */
} net;

static struct ap_store *store_at(uint32_t id)
{
    return net.hosts[id].store;
}

static struct ap_clock_readings now_at(uint32_t id)
{
    return (struct ap_clock_readings){
        net.now, WALL_AT_START + net.now / CLK_MS(1) + (uint64_t)net.hosts[id].skew_ms,
        net.hosts[id].lag};
}

static bool on_send(void *self, uint32_t to, struct bytes message)
{
    const struct host *from = self;
    const uint8_t type = message.data[0];
    net.sent_bytes += message.len;
    if (message.len > net.samples[type].len && message.len <= sizeof(net.samples[type].data)) {
        memcpy(net.samples[type].data, message.data, net.samples[type].len = message.len);
    }
    if (!net.cut[from->id][to] && store_at(to) != NULL) {
        struct writer w = writer_of(&net.hosts[to].inbox);
        write_u8(&w, (uint8_t)from->id);
        write_blob(&w, message);
    }
    return true;
}

static void on_changed(void *self, const struct soft_record *is, const struct soft_record *was)
{
    struct host *host = self;
    (void)was;
    host->changes++;
    host->lapses_shown += is->lapsed;
}

static uint64_t on_due(void *self, const struct soft_record *record)
{
    (void)self;
    return record->lapsed ? 0 : net.grant_ms;
}

static bool may_postpone(void *self, const struct soft_record *record,
                         const struct ap_postponement *reason)
{
    (void)self;
    (void)record;
    return reason->cause == AP_MASS_FAILURE ? net.postpones : net.holds;
}

static void update_member_list(uint32_t id)
{
    uint32_t all[NODES_MAX];
    for (uint32_t i = 0; i < NODES_MAX; i++) {
        all[i] = i + 1;
    }
    ap_store_set_members(store_at(id), now_at(id), all + net.left, net.count - net.left);
}

static void start_node(uint32_t id)
{
    struct host *host = &net.hosts[id];
    const struct ap_cfg cfg = {id, {++net.starts, 7}, net.records_max, 0};
    const struct ap_host_callbacks env = {host, on_send, on_changed, on_due, may_postpone};
    host->store = ap_store_new(&cfg, &env, now_at(id));
    struct reader r = reader_of(buf_bytes(&host->file));
    while (reader_left(&r) > 0) {
        assert_int_equal(
            ap_store_load_piece(host->store, now_at(id), read_blob(&r, SIZE_MAX), false), ERR_OK);
    }
    if (!host->is_released) {
        ap_store_allow_short_heartbeats(host->store);
    }
    update_member_list(id);
}

static void save_node(uint32_t id)
{
    struct buf piece;
    buf_init(&piece, AP_MESSAGE_MAX);
    buf_clear(&net.hosts[id].file);
    struct writer w = writer_of(&net.hosts[id].file);
    ap_store_restart_save(store_at(id));
    for (bool is_all = false; !is_all; buf_clear(&piece)) {
        is_all = ap_store_save_piece(store_at(id), &piece);
        write_blob(&w, buf_bytes(&piece));
    }
    buf_done(&piece);
}

static void crash_node(uint32_t id)
{
    ap_store_free(store_at(id));
    net.hosts[id].store = NULL;
    buf_clear(&net.hosts[id].inbox);
}

static void take_turns(void)
{
    for (uint32_t id = 1; id <= net.count; id++) {
        struct host *host = &net.hosts[id];
        host->lag += host->is_slow ? CLK_US(750) : 0;
        if (host->store == NULL || host->paused) {
            continue;
        }
        (void)ap_store_run_due_work(host->store, now_at(id));
        struct reader r = reader_of(buf_bytes(&host->inbox));
        while (reader_left(&r) > 0) {
            uint32_t from = read_u8(&r);
            assert_int_equal(
                ap_store_receive(host->store, now_at(id), from, read_blob(&r, SIZE_MAX)), ERR_OK);
        }
        buf_clear(&host->inbox);
    }
}

static void run_for_ms(uint64_t ms)
{
    for (; ms > 0; ms--) {
        net.now += CLK_MS(1);
        take_turns();
    }
}

static int end_all(void **state)
{
    (void)state;
    for (uint32_t id = 1; id <= net.count; id++) {
        crash_node(id);
        buf_done(&net.hosts[id].inbox);
        buf_done(&net.hosts[id].file);
    }
    memset(&net, 0, sizeof(net));
    return 0;
}

static void start_cluster(uint32_t count)
{
    net.count = count;
    for (uint32_t id = 1; id <= count; id++) {
        net.hosts[id].id = id;
        buf_init(&net.hosts[id].inbox, 64u << 20);
        buf_init(&net.hosts[id].file, 64u << 20);
        start_node(id);
    }
    run_for_ms(2500);
}

static void cut_link(uint32_t a, uint32_t b)
{
    net.cut[a][b] = net.cut[b][a] = true;
}

static void isolate_node(uint32_t id)
{
    for (uint32_t other = 1; other <= net.count; other++) {
        cut_link(id, other);
    }
}

static void heal_links(void)
{
    memset(net.cut, 0, sizeof(net.cut));
}

static void set_left(uint32_t left)
{
    net.left = left;
    for (uint32_t id = left + 1; id <= net.count; id++) {
        update_member_list(id);
    }
}

static enum err try_put(uint32_t id, const char *key, const char *value, uint64_t lease_ms)
{
    const struct ap_write_request write = {bytes_of_str(key), bytes_of_str(value), lease_ms};
    return ap_store_put(store_at(id), now_at(id), &write);
}

static void put(uint32_t id, const char *key, const char *value, uint64_t lease_ms)
{
    assert_int_equal(try_put(id, key, value, lease_ms), ERR_OK);
}

static void amend(uint32_t id, const char *key, const char *value)
{
    const struct ap_write_request write = {bytes_of_str(key), bytes_of_str(value), 0};
    assert_int_equal(ap_store_put_keeping_stamp(store_at(id), now_at(id), &write), ERR_OK);
}

static void remove_key(uint32_t id, const char *key)
{
    assert_int_equal(ap_store_remove(store_at(id), now_at(id), bytes_of_str(key)), ERR_OK);
}

static void renew(uint32_t id, const char *key)
{
    assert_int_equal(ap_store_renew_lease(store_at(id), now_at(id), bytes_of_str(key)), ERR_OK);
}

static const struct soft_record *get(uint32_t id, const char *key)
{
    return ap_store_get(store_at(id), bytes_of_str(key));
}

static struct ap_store_stats counts_at(uint32_t id)
{
    struct ap_store_stats counts;
    ap_store_get_counts(store_at(id), &counts);
    return counts;
}

/* value NULL: none has it. */
static bool all_have(const char *key, const char *value)
{
    for (uint32_t id = 1; id <= net.count; id++) {
        const struct soft_record *record = store_at(id) != NULL ? get(id, key) : NULL;
        if (store_at(id) != NULL && (value == NULL ? record != NULL
                                                   : record == NULL || record->lapsed ||
                                                         !bytes_eq_str(record->value, value))) {
            return false;
        }
    }
    return true;
}

/* ---- records --------------------------------------------------------------------------------- */

static void a_write_is_everywhere_after_one_hop(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", 0);
    run_for_ms(1);
    assert_true(all_have("a", "1"));
    assert_true(ap_store_has_write(store_at(3), ap_store_last_local_write_id(store_at(1))));
    remove_key(2, "a");
    run_for_ms(2);
    assert_true(all_have("a", NULL));
    assert_int_equal(net.hosts[3].changes, 2);
    assert_int_equal(counts_at(3).pulls, 0);
}

static void the_later_client_write_wins_despite_clock_skew(void **state)
{
    (void)state;
    net.hosts[1].skew_ms = INT64_C(1000) * 86400 * 365 * 50;
    start_cluster(3);
    isolate_node(1);
    for (int i = 0; i < 50; i++) {
        put(1, "a", "early", 0);
    }
    run_for_ms(1000);
    put(2, "a", "late", 0);
    heal_links();
    run_for_ms(600);
    assert_true(all_have("a", "late"));
}

static void a_write_beats_what_it_has_seen_within_one_millisecond(void **state)
{
    (void)state;
    start_cluster(2);
    put(2, "a", "first", 0);
    take_turns();
    take_turns();
    put(1, "a", "second", 0);
    run_for_ms(1);
    assert_true(all_have("a", "second"));
}

static void records_travel_through_a_third_node(void **state)
{
    (void)state;
    start_cluster(3);
    cut_link(1, 3);
    run_for_ms(3000);
    put(1, "a", "1", LEASE_MS);
    run_for_ms(300);
    assert_true(all_have("a", "1"));
    assert_int_equal(ap_store_reachability(store_at(3), 1), AP_SILENT);
}

static void a_lost_push_is_pulled_from_another_node(void **state)
{
    (void)state;
    start_cluster(3);
    net.cut[1][3] = true;
    put(1, "a", "1", 0);
    run_for_ms(600);
    assert_int_equal(ap_store_reachability(store_at(3), 1), AP_REACHABLE);
    assert_true(all_have("a", "1"));
}

static void a_full_store_rejects_writes_but_merges_remote_ones(void **state)
{
    (void)state;
    net.records_max = 1;
    start_cluster(2);
    isolate_node(1);
    put(1, "a", "1", 0);
    put(2, "b", "2", 0);
    assert_int_equal(try_put(1, "c", "3", 0), ERR_FULL);
    heal_links();
    run_for_ms(600);
    assert_true(all_have("a", "1") && all_have("b", "2"));
    put(1, "b", "3", 0);
}

static void rejected_records_arrive_once_space_is_free(void **state)
{
    (void)state;
    net.records_max = 1;
    start_cluster(3);
    isolate_node(1);
    isolate_node(2);
    put(1, "a", "1", 0);
    put(2, "b", "2", 0);
    put(3, "c", "3", 0);
    run_for_ms(1);
    heal_links();
    run_for_ms(3000);
    assert_int_equal(counts_at(1).records, 2);
    assert_true(counts_at(1).refused > 0);
    remove_key(1, "a");
    run_for_ms(3000);
    assert_true(all_have("a", NULL) && all_have("b", "2") && all_have("c", "3"));
}

static void a_mark_counts_when_all_that_was_written_before_it_has_come(void **state)
{
    (void)state;
    start_cluster(3);
    ap_store_set_own_log_position(store_at(2), 7);
    ap_store_set_own_log_position(store_at(3), 6);
    run_for_ms(300);
    assert_int_equal(ap_store_find_lagging_member(store_at(1), 6), 0);
    assert_int_equal(ap_store_find_lagging_member(store_at(1), 7), 3);
    ap_store_set_backpressure(store_at(1), true);
    put(3, "a", "1", 0);
    ap_store_set_own_log_position(store_at(3), 7);
    run_for_ms(1000);
    assert_int_equal(ap_store_find_lagging_member(store_at(1), 7), 3);
    ap_store_set_backpressure(store_at(1), false);
    run_for_ms(1600);
    assert_non_null(get(1, "a"));
    assert_int_equal(ap_store_find_lagging_member(store_at(1), 7), 0);
}

/* ---- leases ---------------------------------------------------------------------------------- */

static void a_lease_expires_on_time_and_renewals_write_nothing(void **state)
{
    (void)state;
    start_cluster(3);
    net.grant_ms = 500;
    put(1, "a", "1", LEASE_MS);
    run_for_ms(5000);
    renew(2, "a");
    run_for_ms(5000);
    renew(1, "a");
    run_for_ms(LEASE_MS - 1);
    assert_true(all_have("a", "1"));
    assert_int_equal(counts_at(1).writes + counts_at(2).writes, 1);
    run_for_ms(1);
    assert_true(get(3, "a")->lapsed);
    run_for_ms(500);
    assert_true(all_have("a", NULL));
    assert_int_equal(ap_store_renew_lease(store_at(2), now_at(2), BYTES_LITERAL("a")),
                     ERR_NOT_FOUND);
}

static void the_next_living_member_takes_over_with_a_full_lease(void **state)
{
    (void)state;
    start_cluster(4);
    put(1, "a", "1", LEASE_MS);
    run_for_ms(LEASE_MS - 100);
    crash_node(1);
    crash_node(2);
    run_for_ms(2500);
    assert_int_equal(ap_store_reachability(store_at(4), 1), AP_DEAD);
    assert_int_equal(get(4, "a")->dot.owner, 3);
    assert_int_equal(net.hosts[4].changes, 1);
    run_for_ms(LEASE_MS - 1000);
    assert_true(all_have("a", "1"));
    run_for_ms(1000);
    assert_true(all_have("a", NULL));
}

static void the_side_with_renewals_overrides_the_side_that_retired(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", LEASE_MS);
    run_for_ms(10);
    isolate_node(1);
    for (int i = 0; i < 5; i++) {
        run_for_ms(LEASE_MS / 3);
        renew(1, "a");
    }
    assert_null(get(2, "a"));
    heal_links();
    run_for_ms(600);
    assert_true(all_have("a", "1"));
    assert_int_equal(net.hosts[1].lapses_shown, 0);
}

static void a_retired_record_is_not_kept_as_lapsed_elsewhere(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", LEASE_MS);
    run_for_ms(10);
    isolate_node(1);
    net.grant_ms = 30000;
    run_for_ms(LEASE_MS + 100);
    net.grant_ms = 0;
    run_for_ms(3000);
    assert_true(get(1, "a")->lapsed && get(2, "a") == NULL);
    const uint32_t changes = net.hosts[2].changes;
    heal_links();
    run_for_ms(600);
    assert_true(all_have("a", NULL));
    assert_int_equal(net.hosts[2].changes, changes);
}

static void a_renewal_that_was_lost_on_its_way_still_counts(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", LEASE_MS);
    run_for_ms(LEASE_MS - 500);
    cut_link(1, 2);
    renew(2, "a");
    run_for_ms(10);
    heal_links();
    run_for_ms(LEASE_MS - 20);
    assert_true(all_have("a", "1"));
    assert_int_equal(net.hosts[2].lapses_shown, 0);
    run_for_ms(20);
    assert_true(all_have("a", NULL));
}

static void a_renewal_does_not_undo_a_retirement(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", LEASE_MS);
    run_for_ms(10);
    ap_store_remove_keeping_stamp(store_at(2), now_at(2), BYTES_LITERAL("a"));
    run_for_ms(600);
    assert_true(all_have("a", NULL));
}

static void a_pause_ends_no_lease_and_kills_nobody(void **state)
{
    (void)state;
    start_cluster(2);
    put(1, "a", "1", 1000);
    run_for_ms(990);
    net.hosts[1].paused = net.hosts[2].paused = true;
    run_for_ms(30000);
    net.hosts[1].paused = false;
    run_for_ms(1000);
    assert_true(all_have("a", "1"));
    assert_int_equal(ap_store_reachability(store_at(1), 2), AP_REACHABLE);
}

static void a_slow_node_extends_leases_and_is_slow_to_declare_a_death(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", 3000);
    net.hosts[1].is_slow = true;
    crash_node(3);
    run_for_ms(6000);
    assert_int_equal(ap_store_reachability(store_at(1), 3), AP_SILENT);
    assert_int_equal(ap_store_reachability(store_at(2), 3), AP_DEAD);
    assert_int_equal(ap_store_reachability(store_at(2), 1), AP_REACHABLE);
    run_for_ms(5900);
    assert_int_equal(ap_store_reachability(store_at(1), 3), AP_DEAD);
    assert_true(all_have("a", "1"));
    run_for_ms(200);
    assert_true(all_have("a", NULL));
}

static void slow_nodes_that_keep_losing_contact_rarely_confirm_records(void **state)
{
    (void)state;
    start_cluster(8);
    put(1, "a", "1", 100 * LEASE_MS);
    net.hosts[1].is_slow = true;
    for (uint32_t id = 2; id <= 7; id++) {
        cut_link(1, id);
        run_for_ms(500);
    }
    run_for_ms(3000);
    assert_int_equal(counts_at(1).writes, 2);
    run_for_ms(5000); /* the postponed confirmation follows */
    assert_int_equal(counts_at(1).writes, 3);
}

static void a_slow_node_pulls_from_one_member_at_a_time(void **state)
{
    (void)state;
    start_cluster(8);
    net.hosts[8].is_slow = true;
    ap_store_set_backpressure(store_at(8), true);
    put(1, "a", "1", 0);
    run_for_ms(1900);
    assert_in_range(counts_at(8).pulls, 1, 2);
    ap_store_set_backpressure(store_at(8), false);
    run_for_ms(1300);
    assert_true(all_have("a", "1"));
}

static void put_leases(uint32_t first, uint32_t end, uint64_t lease_ms)
{
    for (char key[16]; first < end; first++) {
        (void)snprintf(key, sizeof(key), "%u", first);
        put(1, key, "1", lease_ms);
    }
}

static void leases_that_end_together_are_extended_once(void **state)
{
    (void)state;
    net.postpones = true;
    start_cluster(1);
    put_leases(0, 40, 2000);
    put_leases(40, 1000, 100 * LEASE_MS); /* leases of another kind do not hide the failure */
    run_for_ms(3990);
    assert_int_equal(counts_at(1).lapses, 0);
    run_for_ms(1000);
    assert_in_range(counts_at(1).lapses, 1, 39);
    run_for_ms(1020);
    assert_int_equal(counts_at(1).lapses, 40);
}

static void a_few_leases_among_many_expire_on_time(void **state)
{
    (void)state;
    net.postpones = true;
    start_cluster(1);
    put_leases(0, 9, 2000);
    run_for_ms(1000);
    put_leases(9, 40, 2000);
    run_for_ms(1010);
    assert_int_equal(counts_at(1).lapses, 9);
}

static void the_loss_of_two_members_extends_leases_for_a_while(void **state)
{
    (void)state;
    net.postpones = true;
    start_cluster(5);
    put(1, "a", "1", 3000);
    crash_node(4);
    crash_node(5);
    run_for_ms(5900);
    assert_true(all_have("a", "1"));
    run_for_ms(25000);
    assert_true(all_have("a", NULL));
    put(1, "a", "1", 3000);
    run_for_ms(3010);
    assert_true(all_have("a", NULL));
}

static void leases_renewed_through_a_lost_node_are_held(void **state)
{
    (void)state;
    net.holds = true;
    start_cluster(3);
    put(3, "owned", "1", 3000);
    put(1, "forwarded", "1", 3000);
    put(1, "other", "1", 3000);
    run_for_ms(10);
    renew(3, "forwarded");
    run_for_ms(10);
    crash_node(3);
    run_for_ms(AP_HOLD_MAX / CLK_MS(1));
    assert_true(all_have("owned", "1") && all_have("forwarded", "1") && all_have("other", NULL));
    run_for_ms(8000);
    assert_true(all_have("owned", NULL) && all_have("forwarded", NULL));
}

static void a_node_that_returns_counts_as_lost_for_as_long_again(void **state)
{
    (void)state;
    net.holds = true;
    start_cluster(3);
    put(3, "silent", "1", 3000);
    put(3, "moved", "1", 3000);
    run_for_ms(10);
    crash_node(3);
    run_for_ms(10000);
    renew(2, "moved");
    run_for_ms(10000);
    assert_true(all_have("moved", NULL));
    start_node(3);
    run_for_ms(19000);
    assert_true(all_have("silent", "1"));
    run_for_ms(3000);
    assert_true(all_have("silent", NULL));
}

static void leases_are_held_while_most_are_silent(void **state)
{
    (void)state;
    net.holds = true;
    start_cluster(1);
    put_leases(0, 10, 4000);
    run_for_ms(60000);
    assert_int_equal(counts_at(1).lapses, 0);
    put_leases(0, 5, 4000);
    run_for_ms(1500);
    assert_int_equal(counts_at(1).lapses, 5);
}

static void nothing_is_taken_over_from_the_far_end_of_a_chain(void **state)
{
    (void)state;
    start_cluster(4);
    cut_link(1, 3);
    cut_link(1, 4);
    cut_link(2, 4);
    run_for_ms(3000);
    assert_int_equal(ap_store_reachability(store_at(1), 4), AP_DEAD);
    put(4, "a", "1", LEASE_MS);
    run_for_ms(LEASE_MS + 1000);
    assert_true(all_have("a", NULL));
    assert_int_equal(counts_at(1).take_overs, 0);
}

/* ---- removals and files ---------------------------------------------------------------------- */

static void a_removal_is_remembered_while_a_member_is_away(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", LEASE_MS);
    run_for_ms(10);
    isolate_node(3);
    remove_key(1, "a");
    for (int i = 0; i < 14; i++) {
        run_for_ms(5000);
        renew(3, "a");
    }
    heal_links();
    run_for_ms(600);
    assert_true(all_have("a", NULL));
    assert_int_equal(counts_at(2).removals, 1);
    run_for_ms(61000);
    assert_int_equal(counts_at(2).removals, 0);
}

static void an_old_file_brings_no_forgotten_record_back(void **state)
{
    (void)state;
    start_cluster(3);
    put(3, "a", "1", LEASE_MS);
    put(3, "b", "2", 0);
    save_node(3);
    remove_key(3, "a");
    run_for_ms(62000);
    assert_int_equal(counts_at(1).removals, 0);
    crash_node(3);
    start_node(3);
    assert_non_null(get(3, "a"));
    uint32_t changes = net.hosts[1].changes;
    run_for_ms(5000);
    assert_true(all_have("a", NULL) && all_have("b", "2"));
    assert_int_equal(net.hosts[1].changes, changes);
    assert_int_equal(counts_at(3).dropped, 1);
    assert_int_equal(counts_at(3).take_overs, 0);
}

/* Node 3 starts with its file, is alone until it has made "a" its own, then hears the others. */
static void assert_that_a_stays_away(void)
{
    run_for_ms(62000);
    assert_int_equal(counts_at(2).removals, 0);
    crash_node(3);
    isolate_node(3);
    start_node(3);
    run_for_ms(3000);
    renew(3, "a");
    const uint32_t changes = net.hosts[2].changes;
    heal_links();
    run_for_ms(3000);
    assert_true(all_have("a", NULL));
    assert_int_equal(net.hosts[2].changes, changes);
}

static void an_isolated_node_resurrects_no_forgotten_record(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", LEASE_MS);
    run_for_ms(10);
    save_node(3);
    remove_key(1, "a");
    assert_that_a_stays_away();
}

static void write_a_after_a_gap_and_die(void)
{
    start_cluster(3);
    isolate_node(1);
    put(1, "lost", "1", 0);
    run_for_ms(1);
    heal_links();
    put(1, "a", "1", LEASE_MS);
    run_for_ms(1);
    crash_node(1);
}

static void a_record_past_a_permanent_gap_is_not_resurrected(void **state)
{
    (void)state;
    write_a_after_a_gap_and_die();
    start_node(1);
    run_for_ms(5000);
    save_node(3);
    remove_key(2, "a");
    assert_that_a_stays_away();
}

static void no_resurrection_after_a_lower_incarnation_starts(void **state)
{
    (void)state;
    write_a_after_a_gap_and_die();
    run_for_ms(5000);
    net.hosts[1].skew_ms = -86400000;
    start_node(1);
    save_node(3);
    remove_key(2, "a");
    assert_that_a_stays_away();
}

/* By then no node that has seen the record runs, and no file but the old one has it. */
static void no_resurrection_after_the_writer_has_left(void **state)
{
    (void)state;
    write_a_after_a_gap_and_die();
    run_for_ms(5000);
    save_node(3);
    remove_key(2, "a");
    run_for_ms(1000);
    crash_node(2);
    start_node(2);
    run_for_ms(1000);
    save_node(2);
    const struct buf old_file = net.hosts[3].file;
    crash_node(2);
    crash_node(3);
    net.hosts[3].file.len = 0;
    start_node(2);
    start_node(3);
    net.hosts[3].file = old_file;
    set_left(1);
    assert_that_a_stays_away();
}

static void a_member_that_is_taken_back_brings_what_is_new_and_nothing_removed(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", 0);
    run_for_ms(10);
    isolate_node(1);
    put(1, "b", "2", 0);
    remove_key(2, "a");
    set_left(1);
    run_for_ms(62000);
    assert_int_equal(counts_at(2).removals, 0);
    heal_links();
    set_left(0);
    run_for_ms(3000);
    assert_true(all_have("a", NULL) && all_have("b", "2"));
}

static void restart_many_times(uint32_t id)
{
    for (int i = 0; i < AP_INCARNATIONS + 2; i++) {
        crash_node(id);
        start_node(id);
        put(id, "again", "1", 0);
        run_for_ms(600);
    }
}

static void no_resurrection_after_many_restarts_of_the_writer(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", LEASE_MS);
    run_for_ms(10);
    save_node(3);
    remove_key(1, "a");
    run_for_ms(62000);
    restart_many_times(1);
    assert_that_a_stays_away();
}

static void many_restarts_lose_no_record_of_an_isolated_node(void **state)
{
    (void)state;
    start_cluster(3);
    cut_link(1, 2);
    cut_link(2, 3);
    put(1, "a", "1", 0);
    run_for_ms(10);
    isolate_node(3);
    net.cut[1][2] = net.cut[2][1] = false;
    restart_many_times(1);
    heal_links();
    run_for_ms(5000);
    assert_true(all_have("a", "1"));
}

/* Node 3 hears of the removal from one that has forgotten it, then meets one that has not. */
static void no_resurrection_where_the_removal_is_kept_longer(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", LEASE_MS);
    run_for_ms(10);
    save_node(3);
    cut_link(1, 3);
    remove_key(1, "a");
    run_for_ms(62000);
    assert_true(counts_at(1).removals == 1 && counts_at(2).removals == 0);
    crash_node(3);
    isolate_node(3);
    start_node(3);
    run_for_ms(3000);
    renew(3, "a");
    run_for_ms(1);
    ap_store_set_backpressure(store_at(2), true);
    net.cut[2][3] = net.cut[3][2] = false;
    run_for_ms(1000);
    const uint32_t changes = net.hosts[1].changes;
    heal_links();
    ap_store_set_backpressure(store_at(2), false);
    run_for_ms(3000);
    assert_true(all_have("a", NULL));
    assert_int_equal(net.hosts[1].changes, changes);
}

static void an_amendment_beats_a_removal_that_only_others_remember(void **state)
{
    (void)state;
    start_cluster(3);
    cut_link(2, 3);
    remove_key(1, "a");
    run_for_ms(62000);
    assert_true(counts_at(1).removals == 0 && counts_at(2).removals == 1);
    amend(1, "a", "anew");
    run_for_ms(3000);
    assert_true(all_have("a", "anew"));
}

static void a_write_after_a_gap_spreads_although_its_owner_has_died(void **state)
{
    (void)state;
    start_cluster(3);
    isolate_node(1);
    put(1, "lost", "1", 0);
    run_for_ms(1);
    net.cut[1][2] = false;
    put(1, "a", "2", 0);
    run_for_ms(1);
    crash_node(1);
    run_for_ms(5000);
    assert_true(all_have("a", "2"));
}

static void a_write_after_a_gap_spreads_despite_a_one_way_cut(void **state)
{
    (void)state;
    start_cluster(3);
    isolate_node(1);
    put(1, "lost", "1", 0);
    run_for_ms(1);
    net.cut[1][2] = false;
    put(1, "a", "2", 0);
    run_for_ms(5000);
    assert_true(all_have("a", "2"));
}

static void writes_spread_after_a_lost_file_and_a_slow_clock(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "kept", "0", 0);
    for (int i = 0; i < AP_INCARNATIONS + 2; i++) {
        put(1, "a", "old", 0);
        run_for_ms(3000);
        crash_node(1);
        start_node(1);
    }
    crash_node(1);
    net.hosts[1].skew_ms = -86400000;
    start_node(1);
    put(1, "b", "new", 0);
    run_for_ms(5000);
    assert_true(all_have("kept", "0") && all_have("a", "old") && all_have("b", "new"));
}

static void a_large_store_is_pulled_in_pages_from_one_node(void **state)
{
    (void)state;
    char key[32];
    char value[1000];
    start_cluster(5);
    crash_node(5);
    memset(value, 'v', sizeof(value) - 1);
    value[sizeof(value) - 1] = '\0';
    for (int i = 0; i < 3000; i++) {
        (void)snprintf(key, sizeof(key), "key-%d", i);
        put(1, key, value, 0);
    }
    run_for_ms(600);
    net.sent_bytes = 0;
    start_node(5);
    run_for_ms(600);
    assert_int_equal(counts_at(5).digest, counts_at(1).digest);
    assert_in_range(net.sent_bytes, 3000000, 4500000);
    uint64_t cursor = 0;
    size_t count = 0;
    while (ap_store_next_record(store_at(5), &cursor) != NULL) {
        count++;
    }
    assert_int_equal(count, 3000);
    assert_int_equal(cursor, ap_store_end_cursor(store_at(5)));
}

static void a_busy_node_pulls_afterwards_what_it_has_passed_over(void **state)
{
    (void)state;
    start_cluster(2);
    ap_store_set_backpressure(store_at(2), true);
    put(1, "a", "1", 0);
    run_for_ms(3000);
    assert_null(get(2, "a"));
    assert_int_equal(ap_store_reachability(store_at(2), 1), AP_REACHABLE);
    ap_store_set_backpressure(store_at(2), false);
    run_for_ms(1300);
    assert_true(all_have("a", "1"));
}

static void many_records_are_taken_over_in_steps(void **state)
{
    (void)state;
    char key[32];
    start_cluster(3);
    for (int i = 0; i < 10000; i++) {
        (void)snprintf(key, sizeof(key), "key-%d", i);
        put(1, key, "value", LEASE_MS);
    }
    run_for_ms(10);
    crash_node(1);
    for (uint64_t before = 0, ms = 0; ms < 2500; ms++, before = counts_at(2).writes) {
        run_for_ms(1);
        assert_in_range(counts_at(2).writes - before, 0, 256);
    }
    assert_int_equal(counts_at(2).leases, 10000);
    assert_int_equal(counts_at(3).digest, counts_at(2).digest);
}

/* ---- short heartbeats ------------------------------------------------------------------------ */

/* Returns the mean size of the heartbeats between `running` nodes, once they have settled. */
static uint64_t settled_beat_bytes(uint64_t running)
{
    run_for_ms(3000);
    net.sent_bytes = 0;
    run_for_ms(1000);
    return net.sent_bytes / (4 * running * running);
}

static void idle_heartbeats_do_not_grow_with_the_cluster(void **state)
{
    (void)state;
    char key[32];
    start_cluster(NODES_MAX);
    for (uint32_t id = 1; id <= NODES_MAX; id++) {
        (void)snprintf(key, sizeof(key), "key-%u", id);
        put(id, key, "value", 0);
    }
    assert_in_range(settled_beat_bytes(NODES_MAX), 20, 40);
    crash_node(NODES_MAX);
    assert_in_range(settled_beat_bytes(NODES_MAX - 1), 20, 80); /* with full ones to the dead */
    assert_int_equal(ap_store_reachability(store_at(1), NODES_MAX), AP_DEAD);
}

static void short_heartbeats_carry_marks_and_stand_for_the_vector(void **state)
{
    (void)state;
    start_cluster(3);
    put(1, "a", "1", 0);
    assert_in_range(settled_beat_bytes(3), 15, 25);
    ap_store_set_own_log_position(store_at(1), 7);
    ap_store_set_own_log_position(store_at(2), 7);
    run_for_ms(260);
    assert_int_equal(ap_store_find_lagging_member(store_at(3), 7), 0);
    assert_int_equal(ap_store_member_digest(store_at(3), 2), counts_at(2).digest);
}

static void a_node_without_short_heartbeats_gets_full_ones(void **state)
{
    (void)state;
    net.hosts[3].is_released = true;
    start_cluster(3);
    net.cut[1][3] = true;
    put(1, "a", "1", 0);
    run_for_ms(600);
    assert_true(all_have("a", "1"));
    assert_int_equal(ap_store_reachability(store_at(3), 2), AP_REACHABLE);
}

/* ---- bytes ----------------------------------------------------------------------------------- */

static void assert_hex(struct bytes bytes, const char *hex)
{
    char text[512] = "";
    assert_true(bytes.len < sizeof(text) / 2);
    for (size_t i = 0; i < bytes.len; i++) {
        (void)snprintf(text + 2 * i, 3, "%02x", bytes.data[i]);
    }
    assert_string_equal(text, hex);
}

/* Nodes of two versions run side by side, and a file outlives an upgrade. */
static void messages_and_pieces_keep_their_bytes(void **state)
{
    (void)state;
    static const char *const golden[] = {
        /* file */
        "2fc6e395ffbc3101016a090e8056febc1801c4e395ffbc310000904e01610131000101010100016a090e8056"
        "febc1801",
        /* beat */
        "0126b7038056febc18c6e395ffbc3101020000010100016a090e8056febc18016f413b7f6dfde4c901cde195ff"
        "bc3102c6e395ffbc31",
        /* push */
        "026a090e8056febc18c6e395ffbc3105016a090e8056febc1802c6e395ffbc3100000001610005016a090e80"
        "56febc1803c6e395ffbc31000000016200",
        /* want */
        "0326b7038056febc18c2e595ffbc3100010100016a090e8056febc1801",
        /* page */
        "046a090e8056febc18c3e595ffbc3126b7038056febc180005016a090e8056febc1803c6e395ffbc31000000"
        "016200000301010100016a090e8056febc1803",
        /* touch */
        "0526b7038056febc18c5e395ffbc31016100",
        /* audit */
        "0626b7038056febc18bce795ffbc31016a090e8056febc180101610002",
        /* verdict */
        "076a090e8056febc18bde795ffbc31016a090e8056febc18010161016a090e8056febc18010002",
        /* summary */
        "086a090e8056febc18aaed95ffbc316a2cb88d300478de01040000010100016a090e8056febc180300000000"
        "0000000001aaed95ffbc3102afeb95ffbc31",
    };
    net.records_max = 1;
    net.hosts[1].is_released = net.hosts[2].is_released = true;
    start_cluster(2);
    put(1, "a", "1", LEASE_MS);
    run_for_ms(1);
    renew(2, "a");
    run_for_ms(1);
    save_node(1);
    isolate_node(1);
    remove_key(1, "a");
    remove_key(1, "b");
    run_for_ms(1);
    heal_links();
    run_for_ms(1000);
    assert_true(all_have("a", NULL));
    assert_hex(buf_bytes(&net.hosts[1].file), golden[0]);
    ap_store_allow_short_heartbeats(store_at(1));
    run_for_ms(250);
    for (size_t type = 1; type <= MESSAGE_TYPES; type++) {
        assert_hex(bytes_of(net.samples[type].data, net.samples[type].len), golden[type]);
    }
}

#define CASE(name) cmocka_unit_test_teardown(name, end_all)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_write_is_everywhere_after_one_hop),
        CASE(the_later_client_write_wins_despite_clock_skew),
        CASE(a_write_beats_what_it_has_seen_within_one_millisecond),
        CASE(records_travel_through_a_third_node),
        CASE(a_lost_push_is_pulled_from_another_node),
        CASE(a_full_store_rejects_writes_but_merges_remote_ones),
        CASE(rejected_records_arrive_once_space_is_free),
        CASE(a_mark_counts_when_all_that_was_written_before_it_has_come),
        CASE(a_lease_expires_on_time_and_renewals_write_nothing),
        CASE(the_next_living_member_takes_over_with_a_full_lease),
        CASE(the_side_with_renewals_overrides_the_side_that_retired),
        CASE(a_retired_record_is_not_kept_as_lapsed_elsewhere),
        CASE(a_renewal_that_was_lost_on_its_way_still_counts),
        CASE(a_renewal_does_not_undo_a_retirement),
        CASE(a_pause_ends_no_lease_and_kills_nobody),
        CASE(a_slow_node_extends_leases_and_is_slow_to_declare_a_death),
        CASE(slow_nodes_that_keep_losing_contact_rarely_confirm_records),
        CASE(a_slow_node_pulls_from_one_member_at_a_time),
        CASE(leases_that_end_together_are_extended_once),
        CASE(a_few_leases_among_many_expire_on_time),
        CASE(the_loss_of_two_members_extends_leases_for_a_while),
        CASE(leases_renewed_through_a_lost_node_are_held),
        CASE(a_node_that_returns_counts_as_lost_for_as_long_again),
        CASE(leases_are_held_while_most_are_silent),
        CASE(nothing_is_taken_over_from_the_far_end_of_a_chain),
        CASE(a_removal_is_remembered_while_a_member_is_away),
        CASE(an_old_file_brings_no_forgotten_record_back),
        CASE(an_isolated_node_resurrects_no_forgotten_record),
        CASE(a_record_past_a_permanent_gap_is_not_resurrected),
        CASE(no_resurrection_after_a_lower_incarnation_starts),
        CASE(no_resurrection_after_the_writer_has_left),
        CASE(a_member_that_is_taken_back_brings_what_is_new_and_nothing_removed),
        CASE(no_resurrection_after_many_restarts_of_the_writer),
        CASE(many_restarts_lose_no_record_of_an_isolated_node),
        CASE(no_resurrection_where_the_removal_is_kept_longer),
        CASE(an_amendment_beats_a_removal_that_only_others_remember),
        CASE(a_write_after_a_gap_spreads_although_its_owner_has_died),
        CASE(a_write_after_a_gap_spreads_despite_a_one_way_cut),
        CASE(writes_spread_after_a_lost_file_and_a_slow_clock),
        CASE(a_large_store_is_pulled_in_pages_from_one_node),
        CASE(a_busy_node_pulls_afterwards_what_it_has_passed_over),
        CASE(many_records_are_taken_over_in_steps),
        CASE(idle_heartbeats_do_not_grow_with_the_cluster),
        CASE(short_heartbeats_carry_marks_and_stand_for_the_vector),
        CASE(a_node_without_short_heartbeats_gets_full_ones),
        CASE(messages_and_pieces_keep_their_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
