/* Tests of how servers find their cluster: greetings in random orders, of which some are lost. */
#include "agent_sync/discovery_timeout.h"
#include "agent_sync/server_list.h"
#include "rnd/rnd.h"
#include "test.h"

enum {
    SERVERS = 5,
    SEEDS = 60
};

static struct server_list rosters[SERVERS];
static struct cluster_seed_addresses clusters[SERVERS];
static bool runs[SERVERS];
static size_t replica = SERVERS; /* which of them is one */

static struct net_addr address_of(size_t server, uint16_t first_port)
{
    struct net_addr addr;
    assert_int_equal(
        net_addr_make(BYTES_LITERAL("127.0.0.1"), (uint16_t)(first_port + server), &addr), ERR_OK);
    return addr;
}

static void open_server_lists(uint32_t expects)
{
    for (size_t i = 0; i < SERVERS; i++) {
        const struct known_server self = {.frontend = address_of(i, 100),
                                          .peer = address_of(i, 200),
                                          .expects = i == replica ? 0 : expects,
                                          .never_votes = i == replica};
        server_list_init(&rosters[i], &self, "dc1");
        runs[i] = false;
    }
}

/* One round of a server; those from `alive` on are not there. */
static void greet_all(size_t server, size_t alive, struct rnd *rnd, clk_ns now)
{
    struct net_addr addresses[SERVER_LIST_MAX];
    struct buf greeting;
    struct buf answer;
    buf_init(&greeting, SERVER_LIST_MESSAGE_MAX);
    buf_init(&answer, SERVER_LIST_MESSAGE_MAX);
    size_t count = server_list_addresses(&rosters[server], false, addresses);
    assert_int_equal(server_list_write_discovery_request(&rosters[server], now, &greeting), ERR_OK);
    for (size_t i = 0; i < count; i++) {
        size_t other = net_addr_port(&addresses[i]) - 100U;
        buf_clear(&answer);
        if (other < alive) {
            assert_int_equal(server_list_serve_discovery_request(
                                 &rosters[other], buf_bytes(&greeting), NULL, now, &answer, NULL),
                             ERR_OK);
        }
        answer.len = rnd_below(rnd, 10) == 0 ? 0 : answer.len;
        assert_int_equal(server_list_apply_discovery_reply(&rosters[server], &addresses[i],
                                                           buf_bytes(&answer), now, NULL),
                         ERR_OK);
    }
    runs[server] =
        runs[server] || server_list_join_or_bootstrap(&rosters[server], now, &clusters[server]);
    buf_done(&greeting);
    buf_done(&answer);
}

/* Each knows one other at first, and all hang together. How many run in the end. */
static size_t run_discovery_rounds(uint64_t seed, uint32_t expects, size_t alive)
{
    struct rnd rnd;
    size_t running = 0;
    rnd_init(&rnd, seed);
    open_server_lists(expects);
    for (size_t i = 0; i + 1 < alive; i++) {
        struct net_addr frontend = address_of(rnd_range(&rnd, i + 1, alive - 1), 100);
        server_list_add(&rosters[i], &frontend, 1);
    }
    for (clk_ns now = 1; now < CLK_S(10) && running < alive; now += CLK_MS(50)) {
        size_t server = rnd_below(&rnd, alive);
        running -= runs[server] ? 1 : 0;
        greet_all(server, alive, &rnd, now);
        running += runs[server] ? 1 : 0;
    }
    return running;
}

static void too_few_servers_do_not_bootstrap(void **state)
{
    (void)state;
    assert_int_equal(run_discovery_rounds(1, 3, 2), 0);
    assert_int_equal(run_discovery_rounds(1, 5, 4), 0);
    assert_int_equal(run_discovery_rounds(1, 0, 3), 0);
}

static void all_agree_on_the_founders_and_the_others_join(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        size_t alive = 3 + seed % 3;
        size_t founders = 0;
        assert_int_equal(run_discovery_rounds(seed, 3, alive), alive);
        for (size_t i = 0; i < alive; i++) {
            assert_string_equal(clusters[i].founders, clusters[0].founders);
            founders += clusters[i].joins[0] == '\0' ? 1 : 0;
        }
        assert_int_equal(founders, 3);
    }
}

static void a_read_replica_is_no_founder(void **state)
{
    (void)state;
    replica = 1;
    assert_int_equal(run_discovery_rounds(1, 3, 3), 0);
    assert_int_equal(run_discovery_rounds(1, 3, 4), 4);
    assert_string_not_equal(clusters[replica].joins, "");
    replica = SERVERS;
}

/* One greeting of server 0, and its answer. */
static void greet_first_server(struct server_list *from, const struct raft_config *members,
                               clk_ns now)
{
    const struct net_addr frontend = address_of(0, 100);
    struct buf greeting;
    struct buf answer;
    buf_init(&greeting, SERVER_LIST_MESSAGE_MAX);
    buf_init(&answer, SERVER_LIST_MESSAGE_MAX);
    assert_int_equal(server_list_write_discovery_request(from, now, &greeting), ERR_OK);
    assert_int_equal(server_list_serve_discovery_request(&rosters[0], buf_bytes(&greeting), members,
                                                         now, &answer, NULL),
                     ERR_OK);
    assert_int_equal(
        server_list_apply_discovery_reply(from, &frontend, buf_bytes(&answer), now, NULL), ERR_OK);
    buf_done(&greeting);
    buf_done(&answer);
}

/* Server 0 has started again and knows nobody; the last roster is an agent's. */
static void an_agent_learns_all_servers_from_one(void **state)
{
    (void)state;
    const struct net_addr frontend = address_of(0, 100);
    const struct raft_config three = {.count = 3};
    struct net_addr addresses[SERVER_LIST_MAX];
    struct server_list *agent = &rosters[SERVERS - 1];
    open_server_lists(3);
    server_list_init(agent, &(struct known_server){.expects = 0}, "dc1");
    server_list_set_running_cluster(&rosters[0], &(struct cluster_seed_addresses){"", ""});
    server_list_add(agent, &frontend, 1);
    for (size_t turn = 0; turn < 3; turn++) {
        greet_first_server(turn == 1 ? &rosters[1] : agent, &three, 1 + turn * CLK_S(5));
        assert_int_equal(server_list_is_incomplete(agent), turn < 2);
    }
    assert_int_equal(server_list_addresses(agent, false, addresses), 2);
}

/* All have started again at once, and missed each other's first greeting. */
static void an_agent_also_learns_unreachable_servers(void **state)
{
    (void)state;
    const struct net_addr frontend = address_of(0, 100);
    const struct net_addr other = address_of(1, 100);
    struct net_addr addresses[SERVER_LIST_MAX];
    struct server_list *agent = &rosters[SERVERS - 1];
    open_server_lists(3);
    server_list_init(agent, &(struct known_server){.expects = 0}, "dc1");
    server_list_set_running_cluster(&rosters[0], &(struct cluster_seed_addresses){"", ""});
    server_list_add(&rosters[0], &other, 1);
    assert_int_equal(
        server_list_apply_discovery_reply(&rosters[0], &other, BYTES_LITERAL(""), 1, NULL), ERR_OK);
    server_list_add(agent, &frontend, 1);
    greet_first_server(agent, NULL, 2);
    assert_int_equal(server_list_addresses(agent, false, addresses), 2);
}

static void an_agent_waits_longer_only_while_all_greetings_time_out(void **state)
{
    (void)state;
    static const struct http_result results[] = {
        {.err = ERR_TIMEOUT}, {.err = ERR_TIMEOUT}, {.err = ERR_OK}};

    static const struct {
        size_t results;
        clk_ns timeout;
    } rounds[] = {{0, CLK_S(2)}, {2, CLK_S(4)}, {2, CLK_S(8)}, {2, CLK_S(16)}, {2, CLK_S(16)},
                  {3, CLK_S(8)}, {3, CLK_S(4)}, {3, CLK_S(2)}, {3, CLK_S(2)}};

    clk_ns timeout = DISCOVERY_TIMEOUT_MIN;
    for (size_t i = 0; i < sizeof(rounds) / sizeof(rounds[0]); i++) {
        timeout = discovery_timeout_next(timeout, false, results, rounds[i].results);
        assert_int_equal(timeout, rounds[i].timeout);
    }
    assert_int_equal(discovery_timeout_next(CLK_S(2), true, results, 2), CLK_S(2));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(too_few_servers_do_not_bootstrap),
        cmocka_unit_test(all_agree_on_the_founders_and_the_others_join),
        cmocka_unit_test(a_read_replica_is_no_founder),
        cmocka_unit_test(an_agent_learns_all_servers_from_one),
        cmocka_unit_test(an_agent_also_learns_unreachable_servers),
        cmocka_unit_test(an_agent_waits_longer_only_while_all_greetings_time_out),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
