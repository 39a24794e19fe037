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
static struct tails *tails[NODES];

static int64_t zero;
static atomic_uint written; /* messages */

/* ---- lines ----------------------------------------------------------------------------------- */

struct pushing {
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
    ((struct pushing *)push)->err = err;
    say_done(NULL);
}

static void do_push(void *self)
{
    static char text[LONG_LINE + 1];
    struct pushing *pushing = self;
    const struct ingest_sender sender = {.name = BYTES_LITERAL("test"), .may_resend = true};
    CHECK(ingest_begin(parts[pushing->node].ingest, node_edge_at(cluster.nodes[pushing->node], 0),
                       &sender, &pushing->push) == ERR_OK);
    struct label labels[] = {{BYTES_LITERAL("app"), bytes_of_str(pushing->app)}};
    batch_begin_stream(&pushing->push.writer, labels, 1);
    for (int i = pushing->first; i < pushing->first + pushing->count; i++) {
        (void)snprintf(text, sizeof(text), "%-*d", (int)pushing->bytes, i);
        batch_add_line(&pushing->push.writer, zero + i, bytes_of_str(text), NULL, 0);
    }
    pushing->push.done = on_pushed;
    ingest_commit(&pushing->push);
}

static void push_long(uint32_t node, const char *app, int first, int count, size_t bytes)
{
    struct pushing pushing = {
        .node = node, .app = app, .first = first, .count = count, .bytes = bytes};
    test_on_edge(cluster.nodes[node], do_push, &pushing);
    wait_done();
    assert_int_equal(pushing.err, ERR_OK);
}

static void push(uint32_t node, const char *app, int first, int count)
{
    push_long(node, app, first, count, 0);
}

/* ---- readers --------------------------------------------------------------------------------- */

/* A tail and what it has received. It belongs to its edge thread. */
struct reading {
    struct tail tail; /* first */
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

static enum err write_numbers(const struct search_line *lines, size_t count, struct buf *to)
{
    struct writer w = writer_of(to);
    for (size_t i = 0; i < count; i++) {
        write_raw(&w, lines[i].text);
        write_u8(&w, ',');
    }
    written++;
    return w.err;
}

static void note_message(struct reading *reading, struct bytes message)
{
    while (message.len > 0) {
        size_t end = bytes_find(message, ',');
        CHECK(buf_printf(&reading->lines, "%.*s,",
                         (int)bytes_find(bytes_of(message.data, end), ' '),
                         (const char *)message.data) == ERR_OK);
        message = bytes_from(message, end + 1);
        reading->line_count++;
    }
}

static void on_more(struct tail *tail)
{
    struct reading *reading = (struct reading *)tail;
    for (struct tail_item news; !reading->is_slow && tail_next(tail, &news);) {
        note_message(reading, news.message);
        CHECK(buf_append(&reading->warnings, news.warnings) == ERR_OK);
        reading->dropped_count += news.dropped_count;
        reading->knows_dropped_stream |=
            news.dropped.len > 0 && memmem(news.dropped.data, news.dropped.len, "app", 3) != NULL;
    }
}

static void on_begun(struct tail *tail, enum err err, const char *why)
{
    struct reading *reading = (struct reading *)tail;
    reading->err = err_note_set(&reading->note, err, "%s", why);
    reading->has_begun = true;
    if (err == ERR_OK) {
        on_more(tail);
    }
}

static void do_open(void *self)
{
    struct reading *reading = self;
    reading->err = tail_open(tails[reading->node], node_edge_at(cluster.nodes[reading->node], 0),
                             &reading->tail, &reading->note);
}

static void do_close(void *self)
{
    struct reading *reading = self;
    tail_close(&reading->tail);
    buf_done(&reading->lines);
    buf_done(&reading->warnings);
}

static void do_hurry(void *self)
{
    ((struct reading *)self)->is_slow = false;
    on_more(self);
}

static void on_its_edge(struct reading *reading, void (*fn)(void *self))
{
    test_on_edge(cluster.nodes[reading->node], fn, reading);
}

struct awaited {
    const struct reading *reading;
    uint64_t lines; /* given or dropped */
    const char *warning;
    bool is_so;
    bool is_warned;
};

static void do_look(void *self)
{
    struct awaited *awaited = self;
    const struct reading *reading = awaited->reading;
    const struct buf *said = &reading->warnings;
    awaited->is_warned = said->len > 0;
    awaited->is_so = reading->has_begun &&
                     reading->line_count + reading->dropped_count >= awaited->lines &&
                     (awaited->warning == NULL ||
                      (said->len > 0 &&
                       memmem(said->data, said->len, awaited->warning, strlen(awaited->warning))));
}

/* Whether it has had any warning. */
static bool await(const struct reading *reading, uint64_t lines, const char *warning)
{
    struct awaited awaited = {.reading = reading, .lines = lines, .warning = warning};
    for (int i = 0; test_on_edge(cluster.nodes[reading->node], do_look, &awaited), !awaited.is_so;
         i++) {
        assert_true(i < TRIES);
        (void)usleep(PAUSE_US);
    }
    return awaited.is_warned;
}

static void start_reading(struct reading *reading, uint32_t node, const char *query, uint32_t limit)
{
    *reading = (struct reading){.tail = {.query = bytes_of_str(query),
                                         .start = zero + 1,
                                         .limit = limit,
                                         .write = write_numbers,
                                         .begun = on_begun,
                                         .more = on_more},
                                .node = node};
    buf_init(&reading->lines, SHOWN_MAX);
    buf_init(&reading->warnings, SHOWN_MAX);
    on_its_edge(reading, do_open);
}

/* Until it begins with all nodes: on a machine that is busy enough any of them may be silent. */
static void open_whole(struct reading *reading, uint32_t node, const char *query, uint32_t limit)
{
    for (int i = 0; start_reading(reading, node, query, limit), await(reading, 0, NULL); i++) {
        assert_true(i < TRIES);
        on_its_edge(reading, do_close);
        (void)usleep(PAUSE_US);
    }
    assert_int_equal(reading->err, ERR_OK);
}

static void ends_with_lines(struct reading *reading, const char *expected)
{
    uint64_t count = 0;
    for (const char *at = expected; *at != '\0'; at++) {
        count += *at == ',';
    }
    (void)await(reading, count, NULL);
    if (!bytes_eq_str(buf_bytes(&reading->lines), expected)) {
        fail_msg("%.*s, not %s", BYTES_PRINT(buf_bytes(&reading->lines)), expected);
    }
    on_its_edge(reading, do_close);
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
    tails_stop(tails[node], say_done, NULL);
    wait_done();
    logs_node_stop(&parts[node]);
    test_cluster_stop(&cluster, node);
}

static int start(void **state)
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

static int stop(void **state)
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
static void the_last_lines_come_first_and_then_those_of_every_node_once(void **state)
{
    (void)state;
    push(1, "a", 0, 3);
    push(2, "a", 3, 2);
    struct reading all;
    struct reading few;
    open_whole(&all, 0, "{app=~`a|b`} != `7`", 100);
    open_whole(&few, 0, "{app=`a`}", 3);
    push(0, "a", 5, 1);
    (void)await(&few, 4, NULL);
    push(1, "a", 3, 2); /* again: a batch from before, and a live one */
    push(1, "a", 5, 1);
    push(1, "c", 9, 1);
    push(1, "b", 6, 2);
    (void)await(&all, 6, NULL);
    push(2, "a", 8, 1);
    ends_with_lines(&all, "1,2,3,4,5,6,8,");
    ends_with_lines(&few, "2,3,4,5,8,");
}

static void no_line_is_lost_or_doubled_at_the_seam(void **state)
{
    (void)state;

    enum {
        OPENED = 12,
        PUSHED = 2 * OPENED
    };
    static struct reading readings[OPENED];
    char expected[256] = "";
    for (int i = 1; i <= PUSHED; i++) {
        if (i % 2 == 0) {
            start_reading(&readings[i / 2 - 1], (uint32_t)i / 2 % NODES, "{app=`seam`}", 100);
        }
        push(1, "seam", i, 1);
        (void)snprintf(expected + strlen(expected), 16, "%d,", i);
    }
    for (int i = 0; i < OPENED; i++) {
        if (await(&readings[i], 0, NULL)) {
            on_its_edge(&readings[i], do_close); /* it has said what it lacks */
        } else {
            ends_with_lines(&readings[i], expected);
        }
    }
}

static void equal_tails_share_their_messages_and_too_many_are_refused(void **state)
{
    (void)state;
    struct reading *readings = mem_alloc_array(TAILS_MAX + 1, sizeof(*readings));
    open_whole(&readings[0], 2, "{app=`many`}", 1);
    size_t count = 1;
    for (;
         start_reading(&readings[count], 2, "{app=`many`}", 1), readings[count].tail.reader != NULL;
         count++) {
        assert_true(count < TAILS_MAX);
    }
    assert_int_equal(readings[count].err, ERR_FULL);
    assert_true(count > 1000);           /* those of the last case may not be released yet */
    for (size_t i = 0; i < count; i++) { /* most of them end before they have begun */
        if (i < 50) {
            (void)await(&readings[i], 0, NULL);
        } else {
            on_its_edge(&readings[i], do_close);
        }
    }
    written = 0;
    push(2, "many", 0, 1); /* before the start: no search that is left finds it */
    for (size_t i = 0; i < 50; i++) {
        ends_with_lines(&readings[i], "0,");
    }
    assert_int_equal(written, 1);
    start_reading(&readings[0], 2, "rate({app=`many`}[1m])", 1);
    assert_int_equal(readings[0].err, ERR_BAD_INPUT);
    mem_free(readings);
}

static void a_slow_reader_is_told_what_it_has_lost_and_the_others_go_on(void **state)
{
    (void)state;

    enum {
        ROUNDS = 8,
        LINES = 12
    };
    struct reading slow;
    struct reading quick;
    open_whole(&slow, 0, "{app=`slow`} | line_format `{{__line__}}{{repeat 2000 \" \"}}`", 1);
    open_whole(&quick, 0, "{app=`slow`}", 1);
    slow.is_slow = true;
    for (int i = 0; i < ROUNDS; i++) {
        push_long(i == 0 ? 1 : 0, "slow", i * LINES, LINES, LONG_LINE); /* the first in pieces */
        (void)await(&quick, (uint64_t)(i + 1) * LINES, NULL);
    }
    assert_int_equal(quick.line_count, ROUNDS * LINES);
    on_its_edge(&slow, do_hurry);
    (void)await(&slow, ROUNDS * LINES, NULL);
    assert_int_equal(slow.line_count + slow.dropped_count, ROUNDS * LINES);
    assert_true(slow.dropped_count > 0 && slow.knows_dropped_stream);
    on_its_edge(&slow, do_close);
    on_its_edge(&quick, do_close);
}

/* All its lines would take seconds. */
static void a_costly_query_is_cut_and_told_and_the_others_go_on(void **state)
{
    (void)state;
    struct reading costly;
    struct reading cheap;
    open_whole(&costly, 0,
               "{app=`costly`} | line_format `{{repeat 9000 __line__ | upper}}` |~ `^(1+|.*x)$` "
               "| line_format `1`",
               1);
    open_whole(&cheap, 0, "{app=`costly`} |= `99999`", 1);
    push(0, "costly", 20000, 80000);
    (void)await(&costly, 0, "its share of the processing time");
    ends_with_lines(&cheap, "99999,");
    push(0, "costly", 1, 1);
    ends_with_lines(&costly, "1,");
}

static void a_node_that_is_lost_is_named_and_followed_again(void **state)
{
    (void)state;
    struct reading early;
    struct reading late;
    open_whole(&early, 0, "{app=`lost`}", 1);
    close_node(2);
    (void)await(&early, 0, "node 3 is not responding");
    start_reading(&late, 0, "{app=`lost`}", 1);
    (void)await(&late, 0, "node 3 is not responding");
    test_cluster_start(&cluster, 2);
    open_node(2);
    (void)await(&early, 0, "node 3 is now included in the tail");
    push(2, "lost", 1, 1);
    ends_with_lines(&early, "1,");
    ends_with_lines(&late, "1,");
}

/* Its address is another node's, so it never answers. */
static void a_node_that_joins_is_named_before_it_answers(void **state)
{
    (void)state;
    struct reading reading;
    open_whole(&reading, 0, "{app=`joins`}", 1);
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
    (void)await(&reading, 0, "node dora has joined");
    on_its_edge(&reading, do_close);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_last_lines_come_first_and_then_those_of_every_node_once),
        cmocka_unit_test(no_line_is_lost_or_doubled_at_the_seam),
        cmocka_unit_test(equal_tails_share_their_messages_and_too_many_are_refused),
        cmocka_unit_test(a_costly_query_is_cut_and_told_and_the_others_go_on),
        cmocka_unit_test(a_node_that_is_lost_is_named_and_followed_again),
        cmocka_unit_test(a_slow_reader_is_told_what_it_has_lost_and_the_others_go_on),
        cmocka_unit_test(a_node_that_joins_is_named_before_it_answers),
    };
    return cmocka_run_group_tests(tests, start, stop);
}
