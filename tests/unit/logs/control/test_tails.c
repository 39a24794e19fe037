/* control/tails on three whole nodes. A message here is its lines' texts, each with a comma. */
#include "tails/tails.h"

#include "logs_node.h"
#include "member/member.h"
#include "node_test.h"

#include <stdio.h>
#include <unistd.h>

enum {
    NODES = 3,
    TRIES = 6000,
    PAUSE_US = 10000,
    SHOWN_MAX = 64 * 1024,
    LONG_LINE = 200 * 1024
};

static struct test_cluster cluster;

static struct logs_node parts[NODES];
static struct live_tail_service *tails[NODES];

static int64_t zero;
static atomic_uint written; /* messages */

/* ---- lines ----------------------------------------------------------------------------------- */

struct test_push {
    struct ingest_push push; /* first */
    uint32_t node;
    const char *app;
    int first; /* the number of a line is its text, and its time */
    int count;
    size_t bytes; /* that blanks fill each line to */
    enum err err;
};

static void on_pushed(struct ingest_push *push, enum err err)
{
    ((struct test_push *)push)->err = err;
    signal_done(NULL);
}

static void push_lines_on_edge(void *self)
{
    static char text[LONG_LINE + 1];
    struct test_push *test_push = self;
    const struct ingest_sender sender = {.name = BYTES_LITERAL("test"), .may_resend = true};
    CHECK(ingest_begin(parts[test_push->node].ingest,
                       node_edge_at(cluster.nodes[test_push->node], 0), &sender,
                       &test_push->push) == ERR_OK);
    struct label labels[] = {{BYTES_LITERAL("app"), bytes_of_str(test_push->app)}};
    batch_begin_stream(&test_push->push.writer, labels, 1);
    for (int i = test_push->first; i < test_push->first + test_push->count; i++) {
        (void)snprintf(text, sizeof(text), "%-*d", (int)test_push->bytes, i);
        batch_add_line(&test_push->push.writer, zero + i, bytes_of_str(text), NULL, 0);
    }
    test_push->push.done = on_pushed;
    ingest_commit(&test_push->push);
}

static void push_padded_lines(uint32_t node, const char *app, int first, int count, size_t bytes)
{
    struct test_push test_push = {
        .node = node, .app = app, .first = first, .count = count, .bytes = bytes};
    test_on_edge(cluster.nodes[node], push_lines_on_edge, &test_push);
    wait_done();
    assert_int_equal(test_push.err, ERR_OK);
}

static void push_numbered_lines(uint32_t node, const char *app, int first, int count)
{
    push_padded_lines(node, app, first, count, 0);
}

/* ---- readers --------------------------------------------------------------------------------- */

/* A tail and what it has received. It belongs to its edge thread. */
struct test_reader {
    struct live_tail tail; /* first */
    uint32_t node;
    enum err err;
    struct err_note note;
    bool has_begun;
    bool is_slow; /* it takes nothing */
    struct buf lines;
    struct buf warnings;
    uint64_t line_count;
    uint64_t dropped_count;
    bool knows_dropped_stream;
};

static enum err encode_line_texts(const struct search_line *lines, size_t count, struct buf *to)
{
    struct writer w = writer_of(to);
    for (size_t i = 0; i < count; i++) {
        write_raw(&w, lines[i].text);
        write_u8(&w, ',');
    }
    written++;
    return w.err;
}

static void record_message(struct test_reader *reader, struct bytes message)
{
    while (message.len > 0) {
        size_t end = bytes_find(message, ',');
        CHECK(buf_printf(&reader->lines, "%.*s,", (int)bytes_find(bytes_of(message.data, end), ' '),
                         (const char *)message.data) == ERR_OK);
        message = bytes_from(message, end + 1);
        reader->line_count++;
    }
}

static void on_more(struct live_tail *tail)
{
    struct test_reader *reader = (struct test_reader *)tail;
    for (struct live_tail_item item; !reader->is_slow && tail_next(tail, &item);) {
        record_message(reader, item.message);
        CHECK(buf_append(&reader->warnings, item.warnings) == ERR_OK);
        reader->dropped_count += item.dropped_count;
        reader->knows_dropped_stream |=
            item.dropped.len > 0 && memmem(item.dropped.data, item.dropped.len, "app", 3) != NULL;
    }
}

static void on_begun(struct live_tail *tail, enum err err, const char *why)
{
    struct test_reader *reader = (struct test_reader *)tail;
    reader->err = err_note_set(&reader->note, err, "%s", why);
    reader->has_begun = true;
    if (err == ERR_OK) {
        on_more(tail);
    }
}

static void open_tail_on_edge(void *self)
{
    struct test_reader *reader = self;
    reader->err = tail_open(tails[reader->node], node_edge_at(cluster.nodes[reader->node], 0),
                            &reader->tail, &reader->note);
}

static void close_tail_on_edge(void *self)
{
    struct test_reader *reader = self;
    tail_close(&reader->tail);
    buf_done(&reader->lines);
    buf_done(&reader->warnings);
}

static void resume_slow_reader(void *self)
{
    ((struct test_reader *)self)->is_slow = false;
    on_more(self);
}

static void run_on_reader_thread(struct test_reader *reader, void (*fn)(void *self))
{
    test_on_edge(cluster.nodes[reader->node], fn, reader);
}

struct awaited_condition {
    const struct test_reader *reading;
    uint64_t lines; /* given or dropped */
    const char *warning;
    bool is_met;
    bool is_warned;
};

static void check_awaited_condition(void *self)
{
    struct awaited_condition *awaited = self;
    const struct test_reader *reader = awaited->reading;
    const struct buf *warnings = &reader->warnings;
    awaited->is_warned = warnings->len > 0;
    awaited->is_met =
        reader->has_begun && reader->line_count + reader->dropped_count >= awaited->lines &&
        (awaited->warning == NULL ||
         (warnings->len > 0 &&
          memmem(warnings->data, warnings->len, awaited->warning, strlen(awaited->warning))));
}

/* Whether it has had any warning. */
static bool await_lines_and_warning(const struct test_reader *reader, uint64_t lines,
                                    const char *warning)
{
    struct awaited_condition awaited = {.reading = reader, .lines = lines, .warning = warning};
    for (int i = 0; test_on_edge(cluster.nodes[reader->node], check_awaited_condition, &awaited),
             !awaited.is_met;
         i++) {
        assert_true(i < TRIES);
        (void)usleep(PAUSE_US);
    }
    return awaited.is_warned;
}

static void start_reader(struct test_reader *reader, uint32_t node, const char *query,
                         uint32_t limit)
{
    *reader = (struct test_reader){.tail = {.query = bytes_of_str(query),
                                            .start = zero + 1,
                                            .limit = limit,
                                            .write = encode_line_texts,
                                            .begun = on_begun,
                                            .more = on_more},
                                   .node = node};
    buf_init(&reader->lines, SHOWN_MAX);
    buf_init(&reader->warnings, SHOWN_MAX);
    run_on_reader_thread(reader, open_tail_on_edge);
}

/* Until it begins with all nodes: on a machine that is busy enough any of them may be silent. */
static void open_tail_with_all_nodes(struct test_reader *reader, uint32_t node, const char *query,
                                     uint32_t limit)
{
    for (int i = 0;
         start_reader(reader, node, query, limit), await_lines_and_warning(reader, 0, NULL); i++) {
        assert_true(i < TRIES);
        run_on_reader_thread(reader, close_tail_on_edge);
        (void)usleep(PAUSE_US);
    }
    assert_int_equal(reader->err, ERR_OK);
}

static void expect_lines_and_close(struct test_reader *reader, const char *expected)
{
    uint64_t count = 0;
    for (const char *at = expected; *at != '\0'; at++) {
        count += *at == ',';
    }
    (void)await_lines_and_warning(reader, count, NULL);
    if (!bytes_eq_str(buf_bytes(&reader->lines), expected)) {
        fail_msg("%.*s, not %s", BYTES_PRINT(buf_bytes(&reader->lines)), expected);
    }
    run_on_reader_thread(reader, close_tail_on_edge);
}

/* ---- the cluster ----------------------------------------------------------------------------- */

static void open_node(uint32_t node)
{
    struct node *it = cluster.nodes[node];
    logs_node_start(&parts[node], it);
    assert_int_equal(tails_start(it, parts[node].ingest, parts[node].searches, &tails[node]),
                     ERR_OK);
}

static void close_node(uint32_t node)
{
    tails_stop(tails[node], signal_done, NULL);
    wait_done();
    logs_node_stop(&parts[node]);
    test_cluster_stop(&cluster, node);
}

static int start_cluster(void **state)
{
    (void)state;
    zero = (int64_t)loop_wall_clock() * 1000000;
    test_cluster_init(&cluster, NODES);
    test_cluster_start_all(&cluster);
    (void)test_cluster_leader(&cluster);
    for (uint32_t node = 0; node < NODES; node++) {
        open_node(node);
    }
    return 0;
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

/* ---- claims ---------------------------------------------------------------------------------- */

/* Lines of different nodes come in any order: each step is awaited. */
static void history_precedes_the_live_lines_of_every_node(void **state)
{
    (void)state;
    push_numbered_lines(1, "a", 0, 3);
    push_numbered_lines(2, "a", 3, 2);
    struct test_reader all;
    struct test_reader few;
    open_tail_with_all_nodes(&all, 0, "{app=~`a|b`} != `7`", 100);
    open_tail_with_all_nodes(&few, 0, "{app=`a`}", 3);
    push_numbered_lines(0, "a", 5, 1);
    (void)await_lines_and_warning(&few, 4, NULL);
    push_numbered_lines(1, "a", 3, 2); /* again: a batch from before, and a live one */
    push_numbered_lines(1, "a", 5, 1);
    push_numbered_lines(1, "c", 9, 1);
    push_numbered_lines(1, "b", 6, 2);
    (void)await_lines_and_warning(&all, 6, NULL);
    push_numbered_lines(2, "a", 8, 1);
    expect_lines_and_close(&all, "1,2,3,4,5,6,8,");
    expect_lines_and_close(&few, "2,3,4,5,8,");
}

static void no_line_is_lost_or_repeated_after_the_history(void **state)
{
    (void)state;

    enum {
        OPENED = 12,
        PUSHED = 2 * OPENED
    };
    static struct test_reader readings[OPENED];
    char expected[256] = "";
    for (int i = 1; i <= PUSHED; i++) {
        if (i % 2 == 0) {
            start_reader(&readings[i / 2 - 1], (uint32_t)i / 2 % NODES, "{app=`seam`}", 100);
        }
        push_numbered_lines(1, "seam", i, 1);
        (void)snprintf(expected + strlen(expected), 16, "%d,", i);
    }
    for (int i = 0; i < OPENED; i++) {
        if (await_lines_and_warning(&readings[i], 0, NULL)) {
            run_on_reader_thread(&readings[i], close_tail_on_edge); /* it has said what it lacks */
        } else {
            expect_lines_and_close(&readings[i], expected);
        }
    }
}

static void equal_tails_share_their_messages_and_too_many_are_refused(void **state)
{
    (void)state;
    struct test_reader *readings = mem_alloc_array(TAILS_MAX + 1, sizeof(*readings));
    open_tail_with_all_nodes(&readings[0], 2, "{app=`many`}", 1);
    size_t count = 1;
    for (;
         start_reader(&readings[count], 2, "{app=`many`}", 1), readings[count].tail.reader != NULL;
         count++) {
        assert_true(count < TAILS_MAX);
    }
    assert_int_equal(readings[count].err, ERR_FULL);
    assert_true(count > 1000);           /* those of the last case may not be released yet */
    for (size_t i = 0; i < count; i++) { /* most of them end before they have begun */
        if (i < 50) {
            (void)await_lines_and_warning(&readings[i], 0, NULL);
        } else {
            run_on_reader_thread(&readings[i], close_tail_on_edge);
        }
    }
    written = 0;
    push_numbered_lines(2, "many", 0, 1); /* before the start: no search that is left finds it */
    for (size_t i = 0; i < 50; i++) {
        expect_lines_and_close(&readings[i], "0,");
    }
    assert_int_equal(written, 1);
    start_reader(&readings[0], 2, "rate({app=`many`}[1m])", 1);
    assert_int_equal(readings[0].err, ERR_BAD_INPUT);
    mem_free(readings);
}

static void a_slow_reader_gets_a_drop_report_and_delays_no_other(void **state)
{
    (void)state;

    enum {
        ROUNDS = 8,
        LINES = 12
    };
    struct test_reader slow;
    struct test_reader quick;
    open_tail_with_all_nodes(&slow, 0,
                             "{app=`slow`} | line_format `{{__line__}}{{repeat 2000 \" \"}}`", 1);
    open_tail_with_all_nodes(&quick, 0, "{app=`slow`}", 1);
    slow.is_slow = true;
    for (int i = 0; i < ROUNDS; i++) {
        /* the first in pieces */
        push_padded_lines(i == 0 ? 1 : 0, "slow", i * LINES, LINES, LONG_LINE);
        (void)await_lines_and_warning(&quick, (uint64_t)(i + 1) * LINES, NULL);
    }
    assert_int_equal(quick.line_count, ROUNDS * LINES);
    run_on_reader_thread(&slow, resume_slow_reader);
    (void)await_lines_and_warning(&slow, ROUNDS * LINES, NULL);
    assert_int_equal(slow.line_count + slow.dropped_count, ROUNDS * LINES);
    assert_true(slow.dropped_count > 0 && slow.knows_dropped_stream);
    run_on_reader_thread(&slow, close_tail_on_edge);
    run_on_reader_thread(&quick, close_tail_on_edge);
}

/* All its lines would take seconds. */
static void a_costly_query_is_throttled_and_delays_no_other(void **state)
{
    (void)state;
    struct test_reader costly;
    struct test_reader cheap;
    open_tail_with_all_nodes(
        &costly, 0,
        "{app=`costly`} | line_format `{{repeat 9000 __line__ | upper}}` |~ `^(1+|.*x)$` "
        "| line_format `1`",
        1);
    open_tail_with_all_nodes(&cheap, 0, "{app=`costly`} |= `99999`", 1);
    push_numbered_lines(0, "costly", 20000, 80000);
    (void)await_lines_and_warning(&costly, 0, "its share of the processing time");
    expect_lines_and_close(&cheap, "99999,");
    push_numbered_lines(0, "costly", 1, 1);
    expect_lines_and_close(&costly, "1,");
}

static void a_lost_node_is_reported_and_followed_again(void **state)
{
    (void)state;
    struct test_reader early;
    struct test_reader late;
    open_tail_with_all_nodes(&early, 0, "{app=`lost`}", 1);
    close_node(2);
    (void)await_lines_and_warning(&early, 0, "node 3 is not responding");
    start_reader(&late, 0, "{app=`lost`}", 1);
    (void)await_lines_and_warning(&late, 0, "node 3 is not responding");
    test_cluster_start(&cluster, 2);
    open_node(2);
    (void)await_lines_and_warning(&early, 0, "node 3 is now included in the tail");
    push_numbered_lines(2, "lost", 1, 1);
    expect_lines_and_close(&early, "1,");
    expect_lines_and_close(&late, "1,");
}

/* Its address is another node's, so it never answers. */
static void a_joining_node_is_reported_before_it_responds(void **state)
{
    (void)state;
    struct test_reader reader;
    open_tail_with_all_nodes(&reader, 0, "{app=`joins`}", 1);
    char address[32];
    (void)snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)cluster.ports[2]);
    const struct member member = {.node = NODES + 1,
                                  .storage_id = 1,
                                  .boot_count = 1,
                                  .state = MEMBER_ALIVE,
                                  .name = BYTES_LITERAL("dora"),
                                  .peer_address = bytes_of_str(address)};
    struct buf command;
    buf_init(&command, 1024);
    assert_int_equal(member_put_encode(&member, &command), ERR_OK);
    for (int i = 0; test_propose(cluster.nodes[0], MEMBER_CMD_PUT, buf_bytes(&command)) != ERR_OK;
         i++) {
        assert_true(i < TRIES);
        (void)test_cluster_leader(&cluster);
    }
    buf_done(&command);
    (void)await_lines_and_warning(&reader, 0, "node dora has joined");
    run_on_reader_thread(&reader, close_tail_on_edge);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(history_precedes_the_live_lines_of_every_node),
        cmocka_unit_test(no_line_is_lost_or_repeated_after_the_history),
        cmocka_unit_test(equal_tails_share_their_messages_and_too_many_are_refused),
        cmocka_unit_test(a_costly_query_is_throttled_and_delays_no_other),
        cmocka_unit_test(a_lost_node_is_reported_and_followed_again),
        cmocka_unit_test(a_slow_reader_gets_a_drop_report_and_delays_no_other),
        cmocka_unit_test(a_joining_node_is_reported_before_it_responds),
    };
    return cmocka_run_group_tests(tests, start_cluster, stop_cluster);
}
