/* JetStream's batches against a node that refuses, forgets and answers as each test says; and the
 * mappings of subjects. The node, the broker and the directory are the functions below. */
#include "jetstream_runtime/js_edge.h"
#include "loop_test.h"

enum {
    OPS_MAX = 64
};

static struct batch_fixture {
    struct js_thread_state edge;
    struct js_raft_group_state group;
    bool is_available;
    enum err propose_result; /* what node_propose returns */
    raft_node_id via;
    int holds;
    size_t sent;
    struct node_proposal *proposals[OPS_MAX];
    raft_node_id vias[OPS_MAX];
    char lasts[OPS_MAX + 1];    /* the letter of each entry's last operation */
    char outcomes[OPS_MAX + 1]; /* each letter, and + applied, - certainly not, ? unknown */
} fixture;

enum err node_propose(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                      struct bytes body, struct node_proposal *proposal)
{
    (void)edge;
    assert_int_equal(kind, STREAM_CMD_BATCH);
    if (fixture.propose_result == ERR_OK) {
        fixture.lasts[fixture.sent] = (char)body.data[body.len - 1];
        fixture.vias[fixture.sent] = call->via;
        fixture.proposals[fixture.sent++] = proposal;
    }
    return fixture.propose_result;
}

void node_propose_cancel(struct node_edge *edge, struct node_proposal *proposal)
{
    (void)edge;
    (void)proposal;
}

raft_node_id node_group_forward_target(struct node_edge *edge, const struct group *group,
                                       bool *ret_other)
{
    (void)edge;
    (void)group;
    *ret_other = false;
    return fixture.via;
}

struct js_raft_group_state *js_group_find_or_add(struct js_thread_state *edge, raft_group_id id)
{
    (void)edge;
    (void)id;
    return &fixture.group;
}

bool js_group_has_reachable_quorum(const struct js_thread_state *edge, const struct group *row)
{
    (void)edge;
    (void)row;
    return fixture.is_available;
}

void broker_pause_publisher_or_peer(struct broker *broker, struct broker_paused_publishers *gate)
{
    (void)broker;
    (void)gate;
    fixture.holds++;
}

void broker_resume_publishers(struct broker *broker, struct broker_paused_publishers *gate)
{
    (void)broker;
    (void)gate;
    fixture.holds = 0;
}

static int set_up_fixture(void **state)
{
    (void)state;
    fixture = (struct batch_fixture){.edge = {.loop = test_loop()}, .is_available = true, .via = 2};
    fixture.group.edge = &fixture.edge;
    list_init(&fixture.group.queue.entries);
    return 0;
}

static int tear_down_fixture(void **state)
{
    (void)state;
    fixture.edge.closing = true;
    js_queue_close(&fixture.group);
    js_free_spare_log_entry(&fixture.edge);
    assert_int_equal(fixture.edge.queued_bytes, 0);
    loop_free(fixture.edge.loop);
    return 0;
}

static void record_outcome(struct js_thread_state *edge, const struct js_op_outcome *outcome)
{
    size_t len = strlen(fixture.outcomes);
    (void)edge;
    fixture.outcomes[len] = (char)outcome->note.data[0];
    fixture.outcomes[len + 1] = "+?-"[outcome->err == ERR_OK        ? 0
                                      : outcome->err == ERR_UNKNOWN ? 1
                                                                    : 2];
}

static enum err add_op_of_size(char letter, size_t size)
{
    static uint8_t body[1024 * 1024];
    body[size - 1] = (uint8_t)letter;
    struct stream_op_batch *batch = js_op_begin(&fixture.edge, 2);
    return js_op_end(&fixture.edge,
                     stream_batch_add_op(batch, STREAM_OP_CONSUMER, 1, bytes_of(body, size)),
                     record_outcome, bytes_of(&letter, 1));
}

/* An operation for each letter, in one turn. */
static void add_ops_in_one_turn(const char *letters)
{
    for (; *letters != '\0'; letters++) {
        assert_int_equal(add_op_of_size(*letters, 1), ERR_OK);
    }
    loop_turn(fixture.edge.loop, 0);
}

static void complete_proposal(size_t number, enum err err)
{
    static const uint8_t all_done[2 * OPS_MAX];
    const struct node_result result = {.reply = {all_done, sizeof(all_done)}};
    fixture.proposals[number]->done(fixture.proposals[number], err, err == ERR_OK ? &result : NULL);
}

static void a_turn_is_an_entry_and_results_keep_their_order(void **state)
{
    (void)state;
    add_ops_in_one_turn("ab");
    add_ops_in_one_turn("c");
    assert_string_equal(fixture.lasts, "bc");
    complete_proposal(1, ERR_OK);
    assert_string_equal(fixture.outcomes, "");
    complete_proposal(0, ERR_UNKNOWN);
    assert_string_equal(fixture.outcomes, "a?b?c+");
}

static void refused_entries_are_sent_again_in_their_order(void **state)
{
    (void)state;
    add_ops_in_one_turn("a");
    add_ops_in_one_turn("b");
    complete_proposal(0, ERR_FULL);
    add_ops_in_one_turn("c");
    assert_string_equal(fixture.lasts, "ab");
    complete_proposal(1, ERR_NO_LEADER);
    LOOP_UNTIL(fixture.edge.loop, fixture.sent == 5);
    assert_string_equal(fixture.lasts, "ababc");
    assert_string_equal(fixture.outcomes, "");
}

static void a_refused_entry_never_follows_a_later_one(void **state)
{
    (void)state;
    add_ops_in_one_turn("a");
    add_ops_in_one_turn("b");
    complete_proposal(0, ERR_FULL);
    add_ops_in_one_turn("c");
    complete_proposal(1, ERR_UNKNOWN);
    assert_string_equal(fixture.outcomes, "a-b?");
    LOOP_UNTIL(fixture.edge.loop, fixture.sent == 3);
    assert_string_equal(fixture.lasts, "abc");
}

static void entries_wait_while_full_or_rerouted(void **state)
{
    (void)state;
    fixture.propose_result = ERR_FULL;
    add_ops_in_one_turn("a");
    fixture.propose_result = ERR_OK;
    add_ops_in_one_turn("b");
    LOOP_UNTIL(fixture.edge.loop, strchr(fixture.lasts, 'b') != NULL);
    size_t sent = fixture.sent;
    fixture.via = 3;
    add_ops_in_one_turn("c");
    assert_int_equal(fixture.sent, sent); /* by another way it could overtake */
    for (size_t i = 0; i < sent; i++) {
        complete_proposal(i, ERR_OK);
    }
    LOOP_UNTIL(fixture.edge.loop, fixture.sent > sent);
    assert_int_equal(fixture.vias[sent], 3);
    assert_string_equal(fixture.outcomes, "a+b+");
}

static void publishers_are_held_long_before_anything_is_refused(void **state)
{
    (void)state;
    size_t taken = 0;
    for (; fixture.holds == 0; taken++) {
        assert_int_equal(add_op_of_size('a', 1024 * 1024), ERR_OK);
        js_queue_apply_backpressure(&fixture.group);
    }
    loop_turn(fixture.edge.loop, 0);
    assert_int_equal(fixture.sent, taken);
    for (size_t i = 0; i < taken; i++) {
        complete_proposal(i, ERR_OK);
    }
    assert_int_equal(fixture.holds, 0);
    fixture.outcomes[0] = '\0';
    size_t most = 0;
    while (add_op_of_size('b', 1024 * 1024) == ERR_OK) {
        most++;
    }
    assert_in_range(most, 5 * taken, OPS_MAX / 2);
}

static const char *apply_mapping(const char *from, const char *to, const char *subject)
{
    static uint8_t text[JS_MAPPING_MAX + 1];
    const struct js_subject_mapping mapping = {bytes_of_str(from), bytes_of_str(to)};
    if (!js_mapping_is_valid(&mapping, false)) {
        return "invalid";
    }
    text[js_mapping_apply(&mapping, bytes_of_str(subject), text).len] = '\0';
    return (const char *)text;
}

static void subjects_are_mapped(void **state)
{
    static const char *const invalid[] = {"",
                                          "y",
                                          "y.$2",
                                          "y.$0",
                                          "$1.>",
                                          "$1.",
                                          "$1..y",
                                          "$1.*",
                                          "$1.a b",
                                          "{{wildcard()}}",
                                          "{{x(1)}}",
                                          "{{   }}",
                                          "{{partition(0,1)}}"};
    (void)state;
    assert_string_equal(apply_mapping("a.*.*", "b.$2.{{ wildcard(1) }}", "a.x.y"), "b.y.x");
    assert_string_equal(apply_mapping(">", "copy.>", "a.b"), "copy.a.b");
    assert_string_equal(apply_mapping("a.*", "b.$1", "c.x"), "");
    /* FNV-1a of "a" is 0xe40c292c. */
    assert_string_equal(apply_mapping("*", "{{partition(1000,1)}}.$1", "a"), "220.a");
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++) {
        assert_string_equal(apply_mapping("a.*", invalid[i], "a.x"), "invalid");
    }
}

#define WITH_FIXTURE(test) cmocka_unit_test_setup_teardown(test, set_up_fixture, tear_down_fixture)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_FIXTURE(a_turn_is_an_entry_and_results_keep_their_order),
        WITH_FIXTURE(refused_entries_are_sent_again_in_their_order),
        WITH_FIXTURE(a_refused_entry_never_follows_a_later_one),
        WITH_FIXTURE(entries_wait_while_full_or_rerouted),
        WITH_FIXTURE(publishers_are_held_long_before_anything_is_refused),
        cmocka_unit_test(subjects_are_mapped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
