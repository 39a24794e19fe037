/* Tests elections in which several nodes campaign at once (raft_rivals.c): each rule on a single
 * host, and the failover time of whole clusters in virtual time. */
#include "raft_cluster.h"
#include "raft_lone.h"

#include "test.h"

enum {
    HEARTBEAT_MS = 50,
    ELECTION_MIN_MS = 300,
    TERM = 2, /* of the single host before it campaigns; also the term of its last entry */
    LAST = 2, /* the index of that entry */
    SEEDS = 60,
};

/* ---- the rules ------------------------------------------------------------------------------- */

static struct lone *precandidate(uint32_t voters)
{
    struct lone_options options = {.voters = voters, .log = (const raft_term[]){TERM, 0}};
    struct lone *l = lone_new(&options);
    struct raft_input campaign = {.kind = RAFT_IN_CAMPAIGN, .group = 1};
    assert_int_equal(lone_feed(l, &campaign), ERR_OK);
    assert_int_equal(lone_role(l), RAFT_PRECANDIDATE);
    lone_clear(l);
    return l;
}

static void request(struct lone *l, enum raft_msg_type type, raft_node_id from, raft_index last)
{
    struct raft_msg msg = lone_msg(type, from, TERM + 1);
    msg.index = last;
    msg.log_term = last < LAST ? 1 : TERM;
    assert_int_equal(lone_tell(l, &msg), ERR_OK);
}

static void respond(struct lone *l, enum raft_msg_type type, raft_node_id from, bool grant)
{
    bool keeps_term = type == RAFT_MSG_PREVOTE_REPLY && !grant;
    struct raft_msg msg = lone_msg(type, from, keeps_term ? TERM : TERM + 1);
    msg.reject = !grant;
    msg.token = l->ballot;
    assert_int_equal(lone_tell(l, &msg), ERR_OK);
}

static struct lone *candidate(uint32_t voters)
{
    struct lone *l = precandidate(voters);
    for (raft_node_id from = 2; lone_role(l) == RAFT_PRECANDIDATE; from++) {
        respond(l, RAFT_MSG_PREVOTE_REPLY, from, true);
    }
    lone_durable(l);
    assert_int_equal(lone_role(l), RAFT_CANDIDATE);
    return l;
}

static void precandidate_withdraws_for_a_longer_log(void **state)
{
    (void)state;
    struct lone *l = precandidate(3);
    request(l, RAFT_MSG_PREVOTE, 2, LAST - 1);
    assert_int_equal(lone_role(l), RAFT_PRECANDIDATE);
    request(l, RAFT_MSG_PREVOTE, 3, LAST + 1);
    assert_false(lone_sent(l, RAFT_MSG_PREVOTE_REPLY, 3)->msg.reject);
    respond(l, RAFT_MSG_PREVOTE_REPLY, 2, true);
    assert_int_equal(lone_role(l), RAFT_FOLLOWER);
    lone_free(l);
}

static void precandidate_does_not_withdraw_for_an_untrusted_rival(void **state)
{
    (void)state;
    struct lone *l = precandidate(3);
    assert_int_equal(lone_peer(l, 3, 1003, false), ERR_OK);
    request(l, RAFT_MSG_PREVOTE, 3, LAST + 1);
    assert_int_equal(lone_role(l), RAFT_PRECANDIDATE);
    lone_free(l);
}

static void rejected_prevote_is_repeated_once_when_the_voter_campaigns(void **state)
{
    (void)state;
    struct lone *l = precandidate(3);
    uint64_t ballot = l->ballot;
    request(l, RAFT_MSG_PREVOTE, 2, LAST - 1);
    assert_int_equal(lone_count_sent(l, RAFT_MSG_PREVOTE, 2), 0); /* still awaits the response */
    respond(l, RAFT_MSG_PREVOTE_REPLY, 2, false);
    request(l, RAFT_MSG_PREVOTE, 2, LAST - 1);
    request(l, RAFT_MSG_PREVOTE, 2, LAST - 1);
    assert_int_equal(lone_count_sent(l, RAFT_MSG_PREVOTE, 2), 1);
    assert_int_equal(l->ballot, ballot);
    respond(l, RAFT_MSG_PREVOTE_REPLY, 2, true);
    assert_int_equal(lone_role(l), RAFT_CANDIDATE);
    lone_free(l);
}

static void split_vote_is_retried_a_heartbeat_after_a_quorum_has_responded(void **state)
{
    (void)state;
    struct lone *l = candidate(5);
    request(l, RAFT_MSG_VOTE, 2, LAST);
    respond(l, RAFT_MSG_VOTE_REPLY, 2, false);
    lone_pass_ms(l, 2 * HEARTBEAT_MS);
    respond(l, RAFT_MSG_VOTE_REPLY, 3, true);
    lone_pass_ms(l, HEARTBEAT_MS - 1);
    assert_int_equal(lone_role(l), RAFT_CANDIDATE);
    lone_pass_ms(l, 1);
    assert_int_equal(lone_role(l), RAFT_PRECANDIDATE);
    lone_free(l);
}

static void candidate_without_a_rival_waits_for_a_slow_voter(void **state)
{
    (void)state;
    struct lone *l = candidate(3);
    respond(l, RAFT_MSG_VOTE_REPLY, 2, false);
    lone_pass_ms(l, ELECTION_MIN_MS - 1);
    respond(l, RAFT_MSG_VOTE_REPLY, 3, true);
    assert_int_equal(lone_role(l), RAFT_LEADER);
    lone_free(l);
}

static void follower_lets_a_candidate_that_it_rejected_finish(void **state)
{
    (void)state;
    struct lone_options options = {.voters = 5, .log = (const raft_term[]){TERM, 0}};
    struct lone *l = lone_new(&options);
    assert_int_equal(LONE_APPEND(l, 2, TERM, LAST, TERM, 1, NULL), ERR_OK);
    struct raft_input down = {.kind = RAFT_IN_PEER_DOWN, .node = 2};
    assert_int_equal(lone_feed(l, &down), ERR_OK);
    request(l, RAFT_MSG_VOTE, 3, LAST - 1);
    assert_true(lone_sent(l, RAFT_MSG_VOTE_REPLY, 3)->msg.reject);
    lone_pass_ms(l, ELECTION_MIN_MS / 2 - 1);
    assert_int_equal(lone_role(l), RAFT_FOLLOWER);
    lone_pass_ms(l, 1);
    assert_int_equal(lone_role(l), RAFT_PRECANDIDATE);
    lone_free(l);
}

/* ---- whole clusters -------------------------------------------------------------------------- */

/* Kills the leader while its last entry has reached only some followers. The followers notice the
 * death up to 20 ms apart. Returns the time until a new leader has committed an entry. */
static clk_ns fail_over(const struct rc_options *options)
{
    struct rc *c = rc_new(options);
    rc_write_all(c, 1);
    raft_node_id leader = rc_elect(c, 1);
    for (raft_node_id node = 1; node <= options->nodes; node++) {
        c->cut[leader][node] = rnd_below(&c->rnd, 2) == 0;
    }
    assert_int_equal(rc_propose(c, leader, 1, 1), ERR_OK);
    rc_run_ms(c, options->latency_us / 1000 + 5);
    rc_crash(c, leader, 99);
    rc_isolate(c, leader, true);
    clk_ns start = c->now;
    uint32_t apart_ms = options->seed % 2 == 0 ? 0 : 20 / (options->nodes - 1);
    for (raft_node_id node = 1; node <= options->nodes; node++) {
        if (node != leader) {
            struct raft_input down = {.kind = RAFT_IN_PEER_DOWN, .node = leader};
            assert_int_equal(rc_feed(c, node, &down), ERR_OK);
            rc_run_ms(c, apart_ms);
        }
    }
    rc_elect(c, 1);
    clk_ns took = c->now - start;
    rc_write_all(c, 1);
    rc_free(c);
    return took;
}

/* The first `released` voters use only the election rules of the released versions. */
static uint64_t slowest_failover_ms(uint32_t voters, uint32_t released, uint32_t latency_ms)
{
    struct rc_options options = {.nodes = voters,
                                 .voters = voters,
                                 .groups = 1,
                                 .latency_us = latency_ms * 1000,
                                 .ordered = true,
                                 .delay_max_us = 2000,
                                 .disk_max_us = 3000};
    for (raft_node_id node = 1; node <= released; node++) {
        options.timeouts_only[node] = true;
    }
    clk_ns slowest = 0;
    for (options.seed = 1; options.seed <= SEEDS; options.seed++) {
        clk_ns took = fail_over(&options);
        slowest = took > slowest ? took : slowest;
    }
    print_message("%u voters, %u released, %u ms of delay: slowest failover %u ms\n", voters,
                  released, latency_ms, (unsigned)(slowest / CLK_MS(1)));
    return slowest / CLK_MS(1);
}

static void failover_never_waits_for_an_election_timeout(void **state)
{
    (void)state;
    assert_in_range(slowest_failover_ms(3, 0, 0), 1, 60);
    assert_in_range(slowest_failover_ms(5, 0, 0), 1, 150);
    assert_true(slowest_failover_ms(3, 3, 0) > ELECTION_MIN_MS); /* the scenario is hard enough */
}

static void failover_over_slow_links_takes_a_few_round_trips(void **state)
{
    (void)state;
    assert_in_range(slowest_failover_ms(3, 0, 30), 1, 6 * 60);
    assert_in_range(slowest_failover_ms(5, 0, 30), 1, 9 * 60);
}

static void failover_works_with_released_voters(void **state)
{
    (void)state;
    for (uint32_t latency_ms = 0; latency_ms <= 30; latency_ms += 30) {
        assert_in_range(slowest_failover_ms(3, 1, latency_ms), 1, 2000);
        assert_in_range(slowest_failover_ms(5, 2, latency_ms), 1, 2000);
    }
}

/* The rival has the longest log and campaigns for ever, but it reaches only one other voter. */
static void rival_that_cannot_win_blocks_nobody(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct rc_options options = {
            .nodes = 5, .voters = 5, .groups = 1, .seed = seed, .latency_us = 30000};
        struct rc *c = rc_new(&options);
        rc_write_all(c, 1);
        raft_node_id leader = rc_elect(c, 1);
        raft_node_id rival = leader % 5 + 1;
        rc_isolate(c, leader, true);
        rc_isolate(c, rival, true);
        rc_cut(c, rival, leader, false);
        rc_cut(c, rival, rival % 5 + 1, false);
        assert_int_equal(rc_propose(c, leader, 1, 1), ERR_OK);
        rc_run_ms(c, 40);
        rc_crash(c, leader, 99);
        clk_ns start = c->now;
        assert_int_not_equal(rc_elect(c, 1), rival);
        assert_true(c->now - start < CLK_S(3));
        rc_free(c);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(precandidate_withdraws_for_a_longer_log),
        cmocka_unit_test(precandidate_does_not_withdraw_for_an_untrusted_rival),
        cmocka_unit_test(rejected_prevote_is_repeated_once_when_the_voter_campaigns),
        cmocka_unit_test(split_vote_is_retried_a_heartbeat_after_a_quorum_has_responded),
        cmocka_unit_test(candidate_without_a_rival_waits_for_a_slow_voter),
        cmocka_unit_test(follower_lets_a_candidate_that_it_rejected_finish),
        cmocka_unit_test(failover_never_waits_for_an_election_timeout),
        cmocka_unit_test(failover_over_slow_links_takes_a_few_round_trips),
        cmocka_unit_test(failover_works_with_released_voters),
        cmocka_unit_test(rival_that_cannot_win_blocks_nobody),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
