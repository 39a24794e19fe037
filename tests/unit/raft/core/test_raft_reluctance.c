/* Claims about nodes that would rather not lead (raft_host_cfg.reluctance): they stand later, hand
 * over to others, and lead all the same when nobody else does. */
#include "raft_cluster.h"
#include "raft_lone.h"

#include "test.h"

enum {
    SEEDS = 10,
    ELECTION_MIN_MS = 300,
    ELECTION_MAX_MS = 600,
    WELL_MS = 5 * ELECTION_MAX_MS, /* how long a successor must have been well */
};

/* ---- standing later -------------------------------------------------------------------------- */

static clk_ns patience(struct lone *l)
{
    assert_int_equal(LONE_APPEND(l, 2, 2, 1, 1, 1, NULL), ERR_OK);
    return raft_deadline(l->host) - l->now;
}

static void reluctant_node_waits_longer_for_its_leader(void **state)
{
    (void)state;
    const uint32_t reluctance[] = {0, 50, 100};
    for (size_t i = 0; i < 3; i++) {
        struct lone_options options = {.voters = 3, .reluctance = reluctance[i]};
        struct lone *l = lone_new(&options);
        clk_ns more = CLK_MS(ELECTION_MAX_MS) * reluctance[i] / 100;
        for (uint32_t k = 0; k < 50; k++) {
            assert_in_range(patience(l), CLK_MS(ELECTION_MIN_MS) + more,
                            CLK_MS(ELECTION_MAX_MS) + more);
        }
        lone_free(l);
    }
}

static void overloaded_node_waits_longer_for_its_leader(void **state)
{
    (void)state;
    struct lone *l = lone_new(&(struct lone_options){.voters = 3});
    const clk_ns more = RAFT_OVERLOAD_ELECTIONS * CLK_MS(ELECTION_MAX_MS);
    raft_set_overloaded(l->host, true);
    assert_in_range(patience(l), CLK_MS(ELECTION_MIN_MS) + more, CLK_MS(ELECTION_MAX_MS) + more);
    raft_set_overloaded(l->host, false);
    assert_in_range(patience(l), CLK_MS(ELECTION_MIN_MS), CLK_MS(ELECTION_MAX_MS));
    lone_free(l);
}

/* Other rules rely on elections being over within an election_max (raft_repair.c). */
static void candidacy_of_a_reluctant_node_is_no_longer(void **state)
{
    (void)state;
    struct lone_options options = {.voters = 3, .reluctance = 100};
    struct lone *l = lone_new(&options);
    lone_pass_ms(l, 2 * ELECTION_MAX_MS);
    assert_int_equal(lone_role(l), RAFT_PRECANDIDATE);
    assert_in_range(raft_deadline(l->host) - l->now, 0, CLK_MS(ELECTION_MAX_MS));
    struct raft_msg yes = lone_msg(RAFT_MSG_PREVOTE_REPLY, 2, lone_view(l).term + 1);
    assert_int_equal(lone_tell(l, &yes), ERR_OK);
    assert_int_equal(lone_role(l), RAFT_CANDIDATE);
    assert_in_range(raft_deadline(l->host) - l->now, 0, CLK_MS(ELECTION_MAX_MS));
    lone_free(l);
}

static void reluctant_node_votes_like_any_other(void **state)
{
    (void)state;
    struct lone_options options = {.voters = 3, .reluctance = 100};
    struct lone *l = lone_new(&options);
    struct raft_msg vote = lone_msg(RAFT_MSG_VOTE, 2, 2);
    vote.index = 1;
    vote.log_term = 1;
    assert_int_equal(lone_tell(l, &vote), ERR_OK);
    assert_false(lone_sent(l, RAFT_MSG_VOTE_REPLY, 2)->msg.reject);
    lone_free(l);
}

static struct rc *cluster_led_by(raft_node_id eager, uint64_t seed)
{
    struct rc_options options = {.nodes = 5, .voters = 5, .groups = 1, .seed = seed};
    for (raft_node_id i = 1; i <= 5; i++) {
        options.reluctance[i] = i == eager ? 0 : 100;
    }
    return rc_new(&options);
}

static void eager_node_is_elected(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct rc *c = cluster_led_by(4, seed);
        assert_int_equal(rc_elect(c, 1), 4);
        rc_free(c);
    }
}

static void reluctant_nodes_alone_elect_within_another_timeout(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct rc *c = cluster_led_by(4, seed);
        assert_int_equal(rc_elect(c, 1), 4);
        rc_run_ms(c, 500);
        clk_ns before = c->now;
        rc_crash(c, 4, 99);
        raft_node_id leader = rc_elect(c, 1);
        assert_true(leader != 0 && leader != 4);
        /* A whole timeout, the delay of the reluctant, and one tie. */
        assert_true(c->now - before < CLK_MS(3 * ELECTION_MAX_MS));
        rc_write_all(c, 1);
        rc_free(c);
    }
}

static void told_of_a_death_the_eager_ones_are_first(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct rc_options options = {.nodes = 5, .voters = 5, .groups = 1, .seed = seed};
        options.reluctance[1] = 100;
        options.reluctance[2] = 100;
        options.reluctance[3] = 100;
        struct rc *c = rc_new(&options);
        raft_node_id leader = rc_elect(c, 1);
        assert_true(leader >= 4);
        rc_run_ms(c, 200);
        rc_crash(c, leader, 99);
        for (raft_node_id i = 1; i <= 5; i++) {
            struct raft_input down = {.kind = RAFT_IN_PEER_DOWN, .node = leader};
            assert_true(i == leader || rc_feed(c, i, &down) == ERR_OK);
        }
        clk_ns start = c->now;
        assert_int_equal(rc_elect(c, 1), leader == 4 ? 5 : 4);
        assert_true(c->now - start < CLK_MS(200));
        rc_free(c);
    }
}

/* ---- handing over ---------------------------------------------------------------------------- */

static void eager_node_gets_leadership_back_when_it_has_been_well(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct rc *c = cluster_led_by(4, seed);
        rc_elect(c, 1);
        rc_crash(c, 4, 99);
        raft_node_id other = rc_elect(c, 1);
        rc_start(c, 4);
        rc_write_all(c, 1);
        rc_run_ms(c, WELL_MS - 500);
        assert_int_equal(rc_leader(c, 1), other);
        rc_run_ms(c, 1000);
        assert_int_equal(rc_leader(c, 1), 4);
        raft_term term = rc_view(c, 4, 1).term;
        rc_run_ms(c, 60000); /* and keeps it */
        assert_int_equal(rc_view(c, 4, 1).term, term);
        rc_write_all(c, 1);
        rc_free(c);
    }
}

static struct lone *reluctant_leader(void)
{
    struct lone_options options = {.voters = 3, .members = 4, .reluctance = 50};
    struct lone *l = lone_new(&options);
    lone_lead(l);
    lone_durable(l);
    return l;
}

/* Lets time pass with answers of nodes 2 (eager), 3 (just as reluctant) and 4 (an eager learner).
 * Returns how often node 2 was told to take over. */
static uint32_t pass_answered(struct lone *l, uint32_t ms, raft_index match_of_2)
{
    uint32_t offers = 0;
    for (uint32_t at = 0; at < ms; at += 50) {
        lone_clear(l);
        lone_pass_ms(l, 50);
        for (raft_node_id from = 2; from <= 4; from++) {
            struct raft_msg ack = lone_msg(RAFT_MSG_APPEND_REPLY, from, lone_view(l).term);
            ack.index = from == 2 ? match_of_2 : lone_last(l);
            ack.reluctance = from == 3 ? 50 : 0;
            assert_int_equal(lone_tell(l, &ack), ERR_OK);
        }
        offers += lone_count_sent(l, RAFT_MSG_TIMEOUT_NOW, 2);
        assert_int_equal(lone_count_sent(l, RAFT_MSG_TIMEOUT_NOW, 3), 0);
        assert_int_equal(lone_count_sent(l, RAFT_MSG_TIMEOUT_NOW, 4), 0);
    }
    return offers;
}

/* How long until the next offer; the target does not take it. */
static uint32_t ms_until_offer(struct lone *l)
{
    uint32_t ms = 0;
    while (pass_answered(l, 50, lone_last(l)) == 0) {
        ms += 50;
        assert_true(ms < 1000000);
    }
    pass_answered(l, ELECTION_MIN_MS, lone_last(l)); /* until it has given up */
    assert_int_equal(lone_view(l).transfer_to, 0);
    return ms;
}

static void offers_in_a_row_come_more_and_more_seldom(void **state)
{
    (void)state;
    struct lone *l = reluctant_leader();
    uint32_t wait = WELL_MS;
    for (uint32_t i = 0; i < 9; i++) {
        assert_in_range(ms_until_offer(l), wait - ELECTION_MIN_MS - 100, wait + 100);
        wait *= i < 6 ? 2 : 1;
    }
    lone_free(l);
}

static void who_lags_or_pauses_gets_no_offer(void **state)
{
    (void)state;
    struct lone *l = reluctant_leader();
    assert_int_equal(pass_answered(l, 2000, lone_last(l)), 0);
    lone_pass_ms(l, ELECTION_MIN_MS + 50); /* nobody answers for a while */
    assert_int_equal(pass_answered(l, WELL_MS - 500, lone_last(l)), 0);
    raft_index before = lone_last(l);
    assert_int_equal(lone_propose(l, 1), ERR_OK);
    lone_durable(l);
    assert_int_equal(pass_answered(l, 2 * WELL_MS, before), 0); /* committed with node 3 */
    assert_true(pass_answered(l, 100, lone_last(l)) > 0);
    lone_free(l);
}

static void leader_without_reluctance_stays(void **state)
{
    (void)state;
    struct lone_options options = {.voters = 3, .members = 4};
    struct lone *l = lone_new(&options);
    lone_lead(l);
    lone_durable(l);
    assert_int_equal(pass_answered(l, 20000, lone_last(l)), 0);
    lone_free(l);
}

static void acknowledgement_says_how_reluctant_its_sender_is(void **state)
{
    (void)state;
    struct lone_options options = {.voters = 3, .reluctance = 30};
    struct lone *l = lone_new(&options);
    (void)patience(l);
    assert_int_equal(lone_sent(l, RAFT_MSG_APPEND_REPLY, 2)->msg.reluctance, 30);
    lone_free(l);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reluctant_node_waits_longer_for_its_leader),
        cmocka_unit_test(overloaded_node_waits_longer_for_its_leader),
        cmocka_unit_test(candidacy_of_a_reluctant_node_is_no_longer),
        cmocka_unit_test(reluctant_node_votes_like_any_other),
        cmocka_unit_test(eager_node_is_elected),
        cmocka_unit_test(reluctant_nodes_alone_elect_within_another_timeout),
        cmocka_unit_test(told_of_a_death_the_eager_ones_are_first),
        cmocka_unit_test(eager_node_gets_leadership_back_when_it_has_been_well),
        cmocka_unit_test(offers_in_a_row_come_more_and_more_seldom),
        cmocka_unit_test(who_lags_or_pauses_gets_no_offer),
        cmocka_unit_test(leader_without_reluctance_stays),
        cmocka_unit_test(acknowledgement_says_how_reluctant_its_sender_is),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
