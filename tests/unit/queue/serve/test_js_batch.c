/* JetStream's batches against a node that refuses, forgets and answers as each test says; and the
 * mappings of subjects. The node, the broker and the directory are the functions below. */
#include "jetstream_runtime/js_edge.h"
#include "loop_test.h"

enum {
    OPS_MAX = 64
};

static struct batch_world {
    struct js_edge edge;
    struct js_group group;
    bool is_there;
    enum err at_once; /* what node_propose returns */
    raft_node_id via;
    int holds;
    size_t sent;
    struct node_proposal *proposals[OPS_MAX];
    raft_node_id vias[OPS_MAX];
    char lasts[OPS_MAX + 1]; /* the letter of each entry's last operation */
    char told[OPS_MAX + 1];  /* each letter, and + applied, - certainly not, ? unknown */
} world;

enum err node_propose(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                      struct bytes body, struct node_proposal *proposal)
{
    (void)edge;
    assert_int_equal(kind, STREAM_CMD_BATCH);
    if (world.at_once == ERR_OK) {
        world.lasts[world.sent] = (char)body.data[body.len - 1];
        world.vias[world.sent] = call->via;
        world.proposals[world.sent++] = proposal;
    }
    return world.at_once;
}

void node_propose_cancel(struct node_edge *edge, struct node_proposal *proposal)
{
    (void)edge;
    (void)proposal;
}

raft_node_id node_group_via(struct node_edge *edge, const struct group *group, bool *ret_other)
{
    (void)edge;
    (void)group;
    *ret_other = false;
    return world.via;
}

struct js_group *js_group_find_or_add(struct js_edge *edge, raft_group_id id)
{
    (void)edge;
    (void)id;
    return &world.group;
}

bool js_group_is_available(const struct js_edge *edge, const struct group *row)
{
    (void)edge;
    (void)row;
    return world.is_there;
}

void broker_pause_publisher(struct broker *broker, struct broker_pause_gate *gate)
{
    (void)broker;
    (void)gate;
    world.holds++;
}

void broker_resume_publishers(struct broker *broker, struct broker_pause_gate *gate)
{
    (void)broker;
    (void)gate;
    world.holds = 0;
}

static int open_world(void **state)
{
    (void)state;
    world = (struct batch_world){.edge = {.loop = test_loop()}, .is_there = true, .via = 2};
    world.group.edge = &world.edge;
    list_init(&world.group.queue.entries);
    return 0;
}

static int close_world(void **state)
{
    (void)state;
    world.edge.closing = true;
    js_queue_close(&world.group);
    js_spare_entry_free(&world.edge);
    assert_int_equal(world.edge.queued_bytes, 0);
    loop_free(world.edge.loop);
    return 0;
}

static void on_told(struct js_edge *edge, const struct js_op_outcome *outcome)
{
    size_t len = strlen(world.told);
    (void)edge;
    world.told[len] = (char)outcome->note.data[0];
    world.told[len + 1] = "+?-"[outcome->err == ERR_OK ? 0 : outcome->err == ERR_UNKNOWN ? 1 : 2];
}

static enum err add_sized(char letter, size_t size)
{
    static uint8_t body[1024 * 1024];
    body[size - 1] = (uint8_t)letter;
    struct stream_batch *batch = js_op_begin(&world.edge, 2);
    return js_op_end(&world.edge,
                     stream_write_op(batch, STREAM_OP_CONSUMER, 1, bytes_of(body, size)), on_told,
                     bytes_of(&letter, 1));
}

/* An operation for each letter, in one turn. */
static void turn_with(const char *letters)
{
    for (; *letters != '\0'; letters++) {
        assert_int_equal(add_sized(*letters, 1), ERR_OK);
    }
    loop_turn(world.edge.loop, 0);
}

static void answer_entry(size_t number, enum err err)
{
    static const uint8_t all_done[2 * OPS_MAX];
    const struct node_result result = {.reply = {all_done, sizeof(all_done)}};
    world.proposals[number]->done(world.proposals[number], err, err == ERR_OK ? &result : NULL);
}

static void a_turn_is_an_entry_and_results_keep_their_order(void **state)
{
    (void)state;
    turn_with("ab");
    turn_with("c");
    assert_string_equal(world.lasts, "bc");
    answer_entry(1, ERR_OK);
    assert_string_equal(world.told, "");
    answer_entry(0, ERR_UNKNOWN);
    assert_string_equal(world.told, "a?b?c+");
}

static void refused_entries_are_sent_again_in_their_order(void **state)
{
    (void)state;
    turn_with("a");
    turn_with("b");
    answer_entry(0, ERR_FULL);
    turn_with("c");
    assert_string_equal(world.lasts, "ab");
    answer_entry(1, ERR_NO_LEADER);
    LOOP_UNTIL(world.edge.loop, world.sent == 5);
    assert_string_equal(world.lasts, "ababc");
    assert_string_equal(world.told, "");
}

static void a_refused_entry_never_follows_a_later_one(void **state)
{
    (void)state;
    turn_with("a");
    turn_with("b");
    answer_entry(0, ERR_FULL);
    turn_with("c");
    answer_entry(1, ERR_UNKNOWN);
    assert_string_equal(world.told, "a-b?");
    LOOP_UNTIL(world.edge.loop, world.sent == 3);
    assert_string_equal(world.lasts, "abc");
}

static void entries_wait_for_room_and_for_a_way(void **state)
{
    (void)state;
    world.at_once = ERR_FULL;
    turn_with("a");
    world.at_once = ERR_OK;
    turn_with("b");
    LOOP_UNTIL(world.edge.loop, strchr(world.lasts, 'b') != NULL);
    size_t sent = world.sent;
    world.via = 3;
    turn_with("c");
    assert_int_equal(world.sent, sent); /* by another way it could overtake */
    for (size_t i = 0; i < sent; i++) {
        answer_entry(i, ERR_OK);
    }
    LOOP_UNTIL(world.edge.loop, world.sent > sent);
    assert_int_equal(world.vias[sent], 3);
    assert_string_equal(world.told, "a+b+");
}

static void publishers_are_held_long_before_anything_is_refused(void **state)
{
    (void)state;
    size_t taken = 0;
    for (; world.holds == 0; taken++) {
        assert_int_equal(add_sized('a', 1024 * 1024), ERR_OK);
        js_queue_apply_backpressure(&world.group);
    }
    loop_turn(world.edge.loop, 0);
    assert_int_equal(world.sent, taken);
    for (size_t i = 0; i < taken; i++) {
        answer_entry(i, ERR_OK);
    }
    assert_int_equal(world.holds, 0);
    world.told[0] = '\0';
    size_t most = 0;
    while (add_sized('b', 1024 * 1024) == ERR_OK) {
        most++;
    }
    assert_in_range(most, 5 * taken, OPS_MAX / 2);
}

static const char *mapped(const char *from, const char *to, const char *subject)
{
    static uint8_t text[JS_MAPPING_MAX + 1];
    const struct js_mapping mapping = {bytes_of_str(from), bytes_of_str(to)};
    if (!js_mapping_is_valid(&mapping)) {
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
    assert_string_equal(mapped("a.*.*", "b.$2.{{ wildcard(1) }}", "a.x.y"), "b.y.x");
    assert_string_equal(mapped(">", "copy.>", "a.b"), "copy.a.b");
    assert_string_equal(mapped("a.*", "b.$1", "c.x"), "");
    /* FNV-1a of "a" is 0xe40c292c. */
    assert_string_equal(mapped("*", "{{partition(1000,1)}}.$1", "a"), "220.a");
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++) {
        assert_string_equal(mapped("a.*", invalid[i], "a.x"), "invalid");
    }
}

#define IN_WORLD(test) cmocka_unit_test_setup_teardown(test, open_world, close_world)

int main(void)
{
    const struct CMUnitTest tests[] = {
        IN_WORLD(a_turn_is_an_entry_and_results_keep_their_order),
        IN_WORLD(refused_entries_are_sent_again_in_their_order),
        IN_WORLD(a_refused_entry_never_follows_a_later_one),
        IN_WORLD(entries_wait_for_room_and_for_a_way),
        IN_WORLD(publishers_are_held_long_before_anything_is_refused),
        cmocka_unit_test(subjects_are_mapped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
