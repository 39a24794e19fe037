/* Tests of control/broker: three nodes with two edges each, and a client on each edge. */
#include "broker/broker.h"

#include "lanes/lanes.h"
#include "loop_test.h"
#include "mem/mem.h"
#include "node_test.h"

#include <semaphore.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

enum {
    NODES = 3,
    EDGES = 2,
    SEATS = NODES * EDGES,
    SUBS = 4,
    MANY = 1000
};

static struct test_cluster cluster;

struct instance_key;

struct test_subscriber {
    struct broker_sub sub;
    struct instance_key *instance_key;
    _Atomic uint64_t received;
    _Atomic uint64_t declined;
    bool declines;
    bool ends_all; /* at its first message */
    bool holds;
    char shown[16];
};

/* An edge and its client. Calls are posted to the edge; they end when the client need not wait. */
struct instance_key {
    struct node_edge *edge;
    struct broker *broker;
    struct broker_client client;
    struct test_subscriber ears[SUBS];
    struct broker_paused_publishers gate;
    struct broker_interest_watch watch;
    _Atomic uint64_t stirred;
    _Atomic uint64_t waits;
    void (*fn)(struct instance_key *instance_key);
    sem_t done;
    /* Of the call: */
    struct test_subscriber *ear;
    const char *subject;
    const char *queue;
    size_t size;
    uint64_t left;
    bool result;
};

static struct instance_key catalog_watch[SEATS];
static sem_t may_go_on;

#define EVENTUALLY(condition)                                                                      \
    for (int tries = 0; !(condition); tries++) {                                                   \
        assert_true(tries < 30000);                                                                \
        (void)usleep(1000);                                                                        \
    }

static bool on_deliver(struct broker_sub *sub, const struct broker_msg *msg)
{
    struct test_subscriber *subscriber = CONTAINER_OF(sub, struct test_subscriber, sub);
    if (subscriber->declines) {
        subscriber->declined++;
        return false;
    }
    (void)snprintf(subscriber->shown, sizeof(subscriber->shown), "%.*s %.*s",
                   BYTES_PRINT(msg->shown), BYTES_PRINT(msg->reply));
    for (size_t i = 0; subscriber->ends_all && i < SUBS; i++) {
        broker_unsubscribe(subscriber->instance_key->broker,
                           &subscriber->instance_key->ears[i].sub);
    }
    if (subscriber->holds) {
        broker_pause_publisher_or_peer(subscriber->instance_key->broker,
                                       &subscriber->instance_key->gate);
    }
    subscriber->received++;
    return true;
}

static void resume_client(struct broker_client *client)
{
    static const uint8_t data[1024 * 1024];
    struct instance_key *instance_key = CONTAINER_OF(client, struct instance_key, client);
    while (instance_key->broker == NULL ||
           !broker_client_must_pause(instance_key->broker, client)) {
        if (instance_key->left == 0) {
            (void)sem_post(&instance_key->done);
            return;
        }
        const struct broker_msg msg = {.subject = bytes_of_str(instance_key->subject),
                                       .shown = BYTES_LITERAL("shown"),
                                       .reply = BYTES_LITERAL("reply"),
                                       .data = bytes_of(data, instance_key->size)};
        instance_key->left--;
        instance_key->result = broker_publish(instance_key->broker, client, &msg);
    }
    instance_key->waits++;
}

static void run_on_edge(void *self)
{
    struct instance_key *instance_key = self;
    if (instance_key->fn != NULL) {
        instance_key->fn(instance_key);
    }
    resume_client(&instance_key->client);
}

static void begin_edge_call(struct instance_key *instance_key,
                            void (*fn)(struct instance_key *instance_key))
{
    instance_key->fn = fn;
    assert_int_equal(node_edge_post(instance_key->edge, run_on_edge, instance_key), ERR_OK);
}

static bool call_on_edge(struct instance_key *instance_key,
                         void (*fn)(struct instance_key *instance_key))
{
    begin_edge_call(instance_key, fn);
    (void)sem_wait(&instance_key->done);
    return instance_key->result;
}

static void do_subscribe(struct instance_key *instance_key)
{
    instance_key->ear->instance_key = instance_key;
    instance_key->ear->sub.deliver = on_deliver;
    instance_key->ear->sub.client = &instance_key->client;
    instance_key->result = broker_subscribe(instance_key->broker, &instance_key->ear->sub,
                                            bytes_of_str(instance_key->subject),
                                            bytes_of_str(instance_key->queue)) == ERR_OK;
}

static struct test_subscriber *subscribe(size_t instance_key, size_t subscriber, const char *filter,
                                         const char *queue)
{
    catalog_watch[instance_key].ear = &catalog_watch[instance_key].ears[subscriber];
    catalog_watch[instance_key].subject = filter;
    catalog_watch[instance_key].queue = queue;
    assert_true(call_on_edge(&catalog_watch[instance_key], do_subscribe));
    return catalog_watch[instance_key].ear;
}

static void begin_publish(size_t instance_key, const char *subject, uint64_t count, size_t size)
{
    catalog_watch[instance_key].subject = subject;
    catalog_watch[instance_key].left = count;
    catalog_watch[instance_key].size = size;
    begin_edge_call(&catalog_watch[instance_key], NULL);
}

static void do_flush(struct instance_key *instance_key)
{
    broker_request_forward_acks(instance_key->broker, &instance_key->client);
}

/* And waits until they have arrived. */
static bool publish(size_t instance_key, const char *subject, uint64_t count)
{
    begin_publish(instance_key, subject, count, 10);
    (void)sem_wait(&catalog_watch[instance_key].done);
    return call_on_edge(&catalog_watch[instance_key], do_flush);
}

static void do_unsubscribe(struct instance_key *instance_key)
{
    for (size_t i = 0; i < SUBS; i++) {
        broker_unsubscribe(instance_key->broker, &instance_key->ears[i].sub);
    }
}

static void do_query_interest(struct instance_key *instance_key)
{
    instance_key->result = broker_has_interest(
        instance_key->broker, bytes_of_str(instance_key->subject), BYTES_LITERAL(""));
}

static bool edge_has_interest(size_t instance_key, const char *subject)
{
    catalog_watch[instance_key].subject = subject;
    return call_on_edge(&catalog_watch[instance_key], do_query_interest);
}

/* --- the cluster --- */

static void do_open(struct instance_key *instance_key)
{
    broker_open(instance_key->edge);
    instance_key->broker = broker_of_edge(instance_key->edge);
}

static void do_close(struct instance_key *instance_key)
{
    do_unsubscribe(instance_key);
    broker_remove_from_wait_list(&instance_key->client);
    broker_close(instance_key->edge);
    instance_key->broker = NULL;
}

static void open_node(uint32_t node)
{
    test_cluster_start(&cluster, node);
    for (uint32_t edge = 0; edge < EDGES; edge++) {
        struct instance_key *instance_key = &catalog_watch[node * EDGES + edge];
        *instance_key = (struct instance_key){.edge = node_edge_at(cluster.nodes[node], edge),
                                              .client = {.resume = resume_client}};
        (void)sem_init(&instance_key->done, 0, 0);
        (void)call_on_edge(instance_key, do_open);
    }
}

static void close_node(uint32_t node)
{
    for (uint32_t edge = 0; edge < EDGES; edge++) {
        (void)call_on_edge(&catalog_watch[node * EDGES + edge], do_close);
    }
    test_cluster_stop(&cluster, node);
}

static int reset_subscribers(void **state)
{
    (void)state;
    for (size_t i = 0; i < SEATS; i++) {
        (void)call_on_edge(&catalog_watch[i], do_unsubscribe);
        memset(catalog_watch[i].ears, 0, sizeof(catalog_watch[i].ears));
        catalog_watch[i].client.no_echo = false;
    }
    return 0;
}

static void wait_until_edges_connect(void)
{
    for (size_t i = 0; i < SEATS; i++) {
        const char name[] = {(char)('0' + i), '\0'};
        (void)subscribe(i, SUBS - 1, name, "");
        for (size_t other = 0; other < SEATS; other++) {
            EVENTUALLY(edge_has_interest(other, name))
        }
    }
}

static int start_cluster(void **state)
{
    (void)sem_init(&may_go_on, 0, 0);
    test_cluster_init(&cluster, NODES);
    cluster.edge_count = EDGES;
    for (uint32_t node = 0; node < NODES; node++) {
        open_node(node);
    }
    wait_until_edges_connect();
    return reset_subscribers(state);
}

static int stop_cluster(void **state)
{
    (void)state;
    for (uint32_t node = 0; node < NODES; node++) {
        close_node(node);
    }
    test_cluster_done(&cluster);
    return 0;
}

/* --- claims --- */

static void every_edge_knows_a_subscription_when_its_client_resumes(void **state)
{
    for (size_t at = 0; at < SEATS; at++) {
        struct test_subscriber *wide = subscribe(at, 0, "a.>", "");
        struct test_subscriber *narrow = subscribe(at, 1, "a.b", "");
        for (size_t from = 0; from < SEATS; from++) {
            assert_true(publish(from, "a.b", 1));
        }
        (void)call_on_edge(&catalog_watch[at], do_unsubscribe);
        assert_int_equal(wide->received, SEATS);
        assert_int_equal(narrow->received, SEATS);
        assert_string_equal(wide->shown, "shown reply");
        for (size_t from = 0; from < SEATS; from++) {
            assert_false(publish(from, "a.b", 1));
        }
    }
    (void)state;
}

static void a_queue_group_gets_each_message_once_and_its_members_share(void **state)
{
    (void)state;
    struct test_subscriber *members[] = {subscribe(0, 0, "q.*", "w"), subscribe(0, 1, "q.*", "w"),
                                         subscribe(1, 0, "q.>", "w"), subscribe(3, 0, "q.*", "w"),
                                         subscribe(3, 1, "q.a", "w"), subscribe(4, 0, "q.*", "w")};
    struct test_subscriber *other = subscribe(3, 2, "q.*", "other");
    struct test_subscriber *plain = subscribe(3, 3, "q.*", "");
    assert_true(publish(0, "q.a", 6000));
    for (size_t i = 0; i < SEATS; i++) {
        (void)call_on_edge(&catalog_watch[i], do_unsubscribe);
    }
    uint64_t sum = 0;
    for (size_t i = 0; i < 6; i++) {
        assert_in_range(members[i]->received, 750, 1250);
        sum += members[i]->received;
    }
    assert_int_equal(sum, 6000);
    assert_int_equal(other->received, 6000);
    assert_int_equal(plain->received, 6000);
}

static void a_member_that_declines_or_wants_no_echo_is_passed_over(void **state)
{
    (void)state;
    catalog_watch[0].client.no_echo = true;
    catalog_watch[2].ears[0].declines = true;
    struct test_subscriber *own = subscribe(0, 0, "q", "w");
    assert_false(publish(0, "q", 1));
    (void)subscribe(2, 0, "q", "w");
    struct test_subscriber *willing = subscribe(2, 1, "*", "w");
    assert_true(publish(0, "q", 100));
    EVENTUALLY(willing->received == 100)
    assert_int_equal(own->received, 0);
}

static void a_message_that_comes_back_is_no_echo_either(void **state)
{
    (void)state;
    catalog_watch[0].client.no_echo = true;
    catalog_watch[2].ears[0].declines = true;
    struct test_subscriber *own = subscribe(0, 0, "q", "w");
    struct test_subscriber *other = subscribe(2, 0, "q", "w");
    assert_true(publish(0, "q", 10));
    EVENTUALLY(other->declined == 10)
    assert_true(publish(2, "q", 1)); /* it travels behind them */
    EVENTUALLY(own->received > 0)
    assert_int_equal(own->received, 1);
}

static void a_message_finds_the_one_willing_member_and_tries_no_edge_twice(void **state)
{
    (void)state;
    for (size_t i = 1; i < SEATS - 1; i++) {
        catalog_watch[i].ears[0].declines = true;
        (void)subscribe(i, 0, "q", "w");
    }
    assert_true(publish(0, "q", 10));
    for (size_t i = 1; i < SEATS - 1; i++) {
        EVENTUALLY(catalog_watch[i].ears[0].declined >= 10)
    }
    struct test_subscriber *willing = subscribe(SEATS - 1, 0, "q", "w");
    assert_true(publish(0, "q", 200));
    EVENTUALLY(willing->received == 200)
    for (size_t i = 1; i < SEATS - 1; i++) {
        assert_in_range(catalog_watch[i].ears[0].declined, 10, 210);
    }
}

static void a_local_subscription_receives_only_from_its_own_edge(void **state)
{
    (void)state;
    catalog_watch[0].ears[0].sub.local = true;
    struct test_subscriber *local = subscribe(0, 0, "l", "");
    assert_false(edge_has_interest(0, "l"));
    assert_false(publish(1, "l", 1));
    assert_true(publish(0, "l", 1));
    struct test_subscriber *plain = subscribe(0, 1, "l", "");
    assert_true(publish(1, "l", 1));
    EVENTUALLY(plain->received == 1)
    assert_int_equal(local->received, 1);
}

static void subscriptions_may_end_while_a_message_is_delivered(void **state)
{
    (void)state;
    const char *filters[SUBS] = {"e", "e", "*", "e"};
    for (size_t i = 0; i < SUBS; i++) {
        catalog_watch[0].ears[i].ends_all = true;
        (void)subscribe(0, i, filters[i], i == 3 ? "w" : "");
    }
    assert_false(publish(0, "e", 2));
    const struct test_subscriber *ears = catalog_watch[0].ears;
    assert_int_equal(ears[0].received + ears[1].received + ears[2].received + ears[3].received, 1);
}

static void on_changed(struct broker_interest_watch *watch)
{
    CONTAINER_OF(watch, struct instance_key, watch)->stirred++;
}

static void do_watch(struct instance_key *instance_key)
{
    instance_key->watch.changed = on_changed;
    broker_watch_add(instance_key->broker, &instance_key->watch, BYTES_LITERAL("w.a"));
}

static void do_unwatch(struct instance_key *instance_key)
{
    broker_watch_remove(instance_key->broker, &instance_key->watch);
}

static void a_watch_is_notified_when_interest_changes(void **state)
{
    (void)state;
    (void)call_on_edge(&catalog_watch[0], do_watch);
    (void)subscribe(5, 0, "w.b", "");
    (void)subscribe(5, 1, "w.*", "");
    EVENTUALLY(catalog_watch[0].stirred == 1)
    (void)call_on_edge(&catalog_watch[5], do_unsubscribe);
    EVENTUALLY(catalog_watch[0].stirred == 2)
    assert_false(edge_has_interest(0, "w.a"));
    (void)call_on_edge(&catalog_watch[0], do_unwatch);
}

static void do_release(void *self)
{
    struct instance_key *instance_key = self;
    instance_key->ears[0].holds = false;
    broker_resume_publishers(instance_key->broker, &instance_key->gate);
}

static void a_subscriber_can_hold_a_publisher(void **state)
{
    (void)state;
    catalog_watch[0].ears[0].holds = true;
    struct test_subscriber *subscriber = subscribe(0, 0, "h", "");
    catalog_watch[0].waits = 0;
    begin_publish(0, "h", 5, 1);
    EVENTUALLY(catalog_watch[0].waits == 1)
    assert_int_equal(subscriber->received, 1);
    assert_int_equal(node_edge_post(catalog_watch[0].edge, do_release, &catalog_watch[0]), ERR_OK);
    (void)sem_wait(&catalog_watch[0].done);
    assert_int_equal(subscriber->received, 5);
}

static void a_subscriber_can_hold_those_on_other_edges_who_publish_to_it(void **state)
{
    for (size_t place = 1; place <= 2; place++) { /* of the same node, and of another */
        catalog_watch[place].ears[0].holds = true;
        struct test_subscriber *subscriber = subscribe(place, 0, "h.*", place == 1 ? "" : "q");
        (void)subscribe(place, 1, "free", "");
        assert_true(publish(0, "h.a", 1) && publish(0, "free", 2));
        uint64_t waits = catalog_watch[0].waits;
        begin_publish(0, "h.b", 5, 1);
        EVENTUALLY(subscriber->received >= 2 &&
                   (catalog_watch[0].waits > waits || subscriber->received == 6))
        assert_int_equal(subscriber->received, 2);
        assert_int_equal(
            node_edge_post(catalog_watch[place].edge, do_release, &catalog_watch[place]), ERR_OK);
        (void)sem_wait(&catalog_watch[0].done);
        (void)call_on_edge(&catalog_watch[0], do_flush);
        assert_int_equal(subscriber->received, 6);
        (void)reset_subscribers(state);
    }
}

/* Says that its edge stands still, until may_go_on. */
static void do_block(void *self)
{
    struct instance_key *instance_key = self;
    (void)sem_post(&instance_key->done);
    (void)sem_wait(&may_go_on);
}

static void block_edge(struct instance_key *instance_key, void (*fn)(void *self))
{
    assert_int_equal(node_edge_post(instance_key->edge, fn, instance_key), ERR_OK);
    (void)sem_wait(&instance_key->done);
}

static void a_full_lane_makes_the_publisher_wait_and_loses_nothing(void **state)
{
    const size_t places[] = {1, 2, 3};
    const size_t sizes[] = {1000, 1024 * 1024, 10000};
    for (size_t i = 0; i < 3; i++) {
        uint64_t count = (i == 0 ? 4u : 30u) * 1024 * 1024 / sizes[i];
        struct test_subscriber *subscriber = subscribe(places[i], 0, "f", "");
        block_edge(&catalog_watch[places[i]], do_block);
        catalog_watch[0].waits = 0;
        begin_publish(0, "f", count, sizes[i]);
        EVENTUALLY(catalog_watch[0].waits > 0)
        (void)sem_post(&may_go_on);
        (void)sem_wait(&catalog_watch[0].done);
        EVENTUALLY(subscriber->received == count)
        (void)reset_subscribers(state);
    }
}

static void do_leave_late(void *self)
{
    do_block(self);
    do_unsubscribe(self);
}

static void what_was_on_its_way_to_a_member_that_has_left_goes_to_another(void **state)
{
    (void)state;
    struct test_subscriber *stays = subscribe(2, 0, "q", "w");
    struct test_subscriber *leaves = subscribe(1, 0, "q", "w");
    block_edge(&catalog_watch[1], do_leave_late);
    begin_publish(0, "q", 100, 10);
    (void)sem_wait(&catalog_watch[0].done);
    (void)sem_post(&may_go_on);
    EVENTUALLY(stays->received + leaves->received == 100)
}

static void an_edge_that_does_not_answer_is_not_waited_for_and_catches_up(void **state)
{
    (void)state;
    block_edge(&catalog_watch[4], do_block);
    (void)subscribe(0, 0, "s", "");
    (void)sem_post(&may_go_on);
    EVENTUALLY(edge_has_interest(4, "s"))
}

static struct broker_sub *crowd;

static void do_fill_filters(struct instance_key *instance_key)
{
    enum err err = ERR_OK;
    for (instance_key->size = 0; instance_key->size < MANY && err == ERR_OK;
         instance_key->size += err == ERR_OK) {
        char filter[BROKER_SUBJECT_MAX];
        (void)snprintf(filter, sizeof(filter), "%s.%zu", instance_key->subject, instance_key->size);
        crowd[instance_key->size] =
            (struct broker_sub){.deliver = on_deliver, .client = &instance_key->client};
        err = broker_subscribe(instance_key->broker, &crowd[instance_key->size],
                               bytes_of_str(filter), BYTES_LITERAL(""));
    }
}

static void do_remove_filters(struct instance_key *instance_key)
{
    for (size_t i = 0; i < MANY; i++) {
        broker_unsubscribe(instance_key->broker, &crowd[i]);
    }
}

static void an_edge_refuses_filters_beyond_its_bound(void **state)
{
    (void)state;
    char deep[4000] = {0};
    for (size_t i = 0; i < sizeof(deep) - 1; i++) {
        deep[i] = i % 2 == 0 ? 'a' : '.';
    }
    crowd = mem_alloc_array(MANY, sizeof(*crowd));
    catalog_watch[0].subject = deep;
    (void)call_on_edge(&catalog_watch[0], do_fill_filters);
    assert_in_range(catalog_watch[0].size, 100, 1000);
    (void)call_on_edge(&catalog_watch[0], do_remove_filters);
    (void)subscribe(0, 0, deep, "");
    mem_free(crowd);
}

static void a_node_that_comes_back_learns_all_and_what_it_had_is_gone(void **state)
{
    (void)state;
    struct test_subscriber *stays = subscribe(1, 0, "stays", "w");
    (void)subscribe(5, 0, "goes", "");
    close_node(2);
    EVENTUALLY(!edge_has_interest(0, "goes"))
    open_node(2);
    wait_until_edges_connect();
    assert_true(publish(5, "stays", 1));
    EVENTUALLY(stays->received == 1)
}

static uint64_t awaited_change;

static void do_note_change(struct instance_key *instance_key)
{
    do_subscribe(instance_key);
    awaited_change = instance_key->client.change;
}

/* Restarts the third node. Returns the number that its first subscription asks peers to confirm. */
static uint64_t first_change_after_restart(void)
{
    struct instance_key *last = &catalog_watch[SEATS - 1];
    close_node(2);
    open_node(2);
    last->ear = &last->ears[0];
    last->subject = "first";
    last->queue = "";
    assert_true(call_on_edge(last, do_note_change));
    return awaited_change;
}

static void a_confirmation_for_an_earlier_process_matches_no_change(void **state)
{
    (void)state;
    const uint64_t earlier = first_change_after_restart();
    const uint64_t later = first_change_after_restart();
    wait_until_edges_connect();
    assert_int_not_equal(later, earlier);
}

static void do_drop_lane(struct instance_key *instance_key)
{
    lanes_drop(node_lanes(instance_key->edge), 2);
    do_unsubscribe(instance_key); /* nobody at node 2 hears it */
}

static void interest_is_resynchronized_after_a_lost_lane(void **state)
{
    (void)state;
    (void)subscribe(0, 0, "ends", "");
    (void)subscribe(3, 0, "stays", "");
    (void)call_on_edge(&catalog_watch[0], do_drop_lane);
    (void)subscribe(0, 0, "begins", "");
    for (size_t i = 0; i < SEATS; i++) {
        EVENTUALLY(edge_has_interest(i, "begins") && edge_has_interest(i, "stays") &&
                   !edge_has_interest(i, "ends"))
    }
    wait_until_edges_connect();
}

int main(void)
{
    test_skip_without_backend();
#define CLAIM(name) cmocka_unit_test_teardown(name, reset_subscribers)
    const struct CMUnitTest tests[] = {
        CLAIM(every_edge_knows_a_subscription_when_its_client_resumes),
        CLAIM(a_queue_group_gets_each_message_once_and_its_members_share),
        CLAIM(a_member_that_declines_or_wants_no_echo_is_passed_over),
        CLAIM(a_message_that_comes_back_is_no_echo_either),
        CLAIM(a_message_finds_the_one_willing_member_and_tries_no_edge_twice),
        CLAIM(a_local_subscription_receives_only_from_its_own_edge),
        CLAIM(subscriptions_may_end_while_a_message_is_delivered),
        CLAIM(a_watch_is_notified_when_interest_changes),
        CLAIM(a_subscriber_can_hold_a_publisher),
        CLAIM(a_subscriber_can_hold_those_on_other_edges_who_publish_to_it),
        CLAIM(a_full_lane_makes_the_publisher_wait_and_loses_nothing),
        CLAIM(what_was_on_its_way_to_a_member_that_has_left_goes_to_another),
        CLAIM(an_edge_that_does_not_answer_is_not_waited_for_and_catches_up),
        CLAIM(an_edge_refuses_filters_beyond_its_bound),
        CLAIM(a_node_that_comes_back_learns_all_and_what_it_had_is_gone),
        CLAIM(a_confirmation_for_an_earlier_process_matches_no_change),
        CLAIM(interest_is_resynchronized_after_a_lost_lane),
    };
    return cmocka_run_group_tests(tests, start_cluster, stop_cluster);
}
