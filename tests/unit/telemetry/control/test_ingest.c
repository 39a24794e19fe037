/* control/ingest on a whole node: the senders' shares, and what is refused of a batch. */
#include "ingest/ingest.h"

#include "ingest/ingest_label_limit.h"
#include "logs_node.h"
#include "node_test.h"

#include <stdio.h>

#define HOUR INT64_C(3600000000000)

static struct test_cluster cluster;
static struct logs_node parts;
static int64_t now;

static void on_pushed(struct ingest_push *push, enum err err)
{
    CHECK(err == ERR_OK);
    signal_done(push);
}

static enum err begin(struct ingest_push *push, const char *name)
{
    const struct ingest_sender sender = {
        .name = bytes_of_str(name), .may_resend = true, .is_own = strcmp(name, "node") == 0};
    push->done = on_pushed;
    return ingest_begin(parts.ingest, node_edge_at(cluster.nodes[0], 0), &sender, push);
}

static void add_stream(struct ingest_push *push, const char *app, unsigned user)
{
    char value[16];
    (void)snprintf(value, sizeof(value), "%u", user);
    struct label labels[] = {{BYTES_LITERAL("app"), bytes_of_str(app)},
                             {BYTES_LITERAL("user"), bytes_of_str(value)}};
    batch_begin_stream(&push->writer, labels, 2);
}

static void add_line(struct ingest_push *push, int64_t time, const char *text)
{
    batch_add_line(&push->writer, time, bytes_of_str(text), NULL, 0);
}

/* ---- shares ---------------------------------------------------------------------------------- */

struct flood {
    struct ingest_push pushes[64];
    size_t count; /* that were let in */
    enum err of_another;
    enum err of_its_metrics;
};

/* In one go on the edge, where the answers come: all of it stays under way. */
static void do_flood(void *self)
{
    static const uint8_t text[BATCH_TEXT_MAX];
    struct flood *flood = self;
    struct ingest_push *push = flood->pushes;
    for (; push < flood->pushes + 63 && begin(push, "flood") == ERR_OK; push++) {
        batch_begin_stream(&push->writer, NULL, 0);
        for (int i = 0; i < 3; i++) {
            batch_add_line(&push->writer, now, bytes_of(text, sizeof(text)), NULL, 0);
        }
        ingest_commit(push);
    }
    flood->count = (size_t)(push - flood->pushes);
    const struct ingest_sender same = {.name = BYTES_LITERAL("flood"), .sends_metrics = true};
    flood->of_its_metrics =
        ingest_begin(parts.ingest, node_edge_at(cluster.nodes[0], 0), &same, push);
    if (flood->of_its_metrics == ERR_OK) {
        ingest_cancel(push);
    }
    flood->of_another = begin(push, "another");
    if (flood->of_another == ERR_OK) {
        ingest_cancel(push);
    }
}

static void a_sender_at_its_quota_waits_and_another_continues(void **state)
{
    (void)state;
    static struct flood flood;
    for (int round = 0; round < 2; round++) { /* what is done counts no more */
        test_on_edge(cluster.nodes[0], do_flood, &flood);
        assert_in_range(flood.count, 11, 22); /* half of all, with the slack of their buffers */
        assert_int_equal(flood.of_another, ERR_OK);
        assert_int_equal(flood.of_its_metrics, ERR_OK);
        for (size_t i = 0; i < flood.count; i++) {
            wait_done();
        }
    }
}

/* ---- what is refused ------------------------------------------------------------------------- */

struct mixed_push {
    struct ingest_push push;
    const char *sender;
    unsigned users;
    size_t names; /* of the last user's metadata, of which the first is named like the label */
    int64_t time; /* of all lines but the last */
    int64_t last;
};

static void do_push_mixed(void *self)
{
    struct mixed_push *mixed = self;
    struct ingest_push *push = &mixed->push;
    char names[BATCH_METADATA_MAX][24] = {"user"};
    struct label metadata[BATCH_METADATA_MAX];
    for (size_t i = 0; i < mixed->names; i++) {
        if (i > 0) {
            (void)snprintf(names[i], sizeof(names[i]), "n%zu", i);
        }
        metadata[i] = (struct label){bytes_of_str(names[i]), BYTES_LITERAL("own")};
    }
    CHECK(begin(push, mixed->sender) == ERR_OK);
    for (unsigned user = 0; user < mixed->users; user++) {
        add_stream(push, mixed->sender, user);
        batch_add_line(&push->writer, mixed->time, BYTES_LITERAL("kept"), metadata,
                       user + 1 == mixed->users ? mixed->names : 0);
    }
    add_stream(push, "last", 0);
    add_line(push, mixed->last, "kept");
    ingest_commit(push);
}

/* False: the values were forgotten midway. */
static bool push_mixed(struct mixed_push *mixed, clk_ms hour)
{
    test_on_edge(cluster.nodes[0], do_push_mixed, mixed);
    wait_done();
    return hour == loop_wall_clock() / INGEST_VALUES_TIME_MS;
}

struct label_count_search {
    struct search search; /* first */
    size_t kept;
    size_t moved;   /* with their label as metadata */
    size_t renamed; /* and with metadata of that name */
    size_t all;
};

static void on_found(struct search *search, enum err err, const struct search_result *result,
                     const char *why)
{
    (void)why;
    struct label_count_search *counting = (struct label_count_search *)search;
    CHECK(err == ERR_OK);
    counting->all = result->line_count;
    for (size_t i = 0; i < result->line_count; i++) {
        counting->kept += bytes_eq_str(result->lines[i].text, "kept") ? 1 : 0;
        const struct bytes metadata = result->lines[i].metadata;
        counting->moved += labels_get(metadata, BYTES_LITERAL("user")).len > 0;
        counting->renamed += labels_get(metadata, BYTES_LITERAL("user_extracted")).len > 0;
    }
    signal_done(NULL);
}

static void do_search(void *self)
{
    const struct bytes query = BYTES_LITERAL("{app=~`.+`}");
    struct search *search = self;
    *search = (struct search){.texts = &query,
                              .text_count = 1,
                              .grid = {0, now + 48 * HOUR, 0},
                              .limit = SEARCH_LIMIT_MAX,
                              .done = on_found};
    CHECK(search_start(parts.searches, node_edge_at(cluster.nodes[0], 0), search) == ERR_OK);
}

static clk_ms this_hour(void)
{
    return loop_wall_clock() / INGEST_VALUES_TIME_MS;
}

static void labels_become_metadata_and_all_counts_once(void **state)
{
    (void)state;
    struct mixed_push mixed = {
        .sender = "shop", .users = INGEST_VALUES_MAX + 2, .names = 1, .time = now, .last = now};
    const clk_ms hour = this_hour();
    for (int i = 0; i < 2; i++) {
        if (!push_mixed(&mixed, hour)) {
            return;
        }
        assert_int_equal(mixed.push.writer.refused, 0);
        assert_non_null(strstr(mixed.push.writer.why.text, "the label user"));
    }
    struct label_count_search counting = {0};
    test_on_edge(cluster.nodes[0], do_search, &counting);
    wait_done();
    assert_int_equal(counting.all, mixed.users + 1);
    assert_int_equal(counting.moved, 2);
    assert_int_equal(counting.renamed, 1);
    assert_int_equal(counting.kept, counting.all);
}

static size_t count_found(void)
{
    struct label_count_search counting = {0};
    test_on_edge(cluster.nodes[0], do_search, &counting);
    wait_done();
    return counting.all;
}

/* The push is sent twice, and counts once. */
static void loses_one_line(struct mixed_push mixed, const char *why)
{
    const size_t before = count_found();
    const clk_ms hour = this_hour();
    for (int i = 0; i < 2; i++) {
        if (!push_mixed(&mixed, hour)) {
            return;
        }
        assert_int_equal(mixed.push.writer.lines, mixed.users);
        assert_int_equal(mixed.push.writer.refused, 1);
        assert_non_null(strstr(mixed.push.writer.why.text, why));
    }
    assert_int_equal(count_found() - before, mixed.users);
}

static void a_bad_line_costs_only_itself(void **state)
{
    (void)state;
    loses_one_line(
        (struct mixed_push){.sender = "ahead", .users = 1, .time = now, .last = now + 25 * HOUR},
        "timestamp too new");
    loses_one_line(
        (struct mixed_push){.sender = "old", .users = 1, .time = now, .last = now - 2 * HOUR},
        "timestamp too old");
    loses_one_line((struct mixed_push){.sender = "full",
                                       .users = INGEST_VALUES_MAX + 1,
                                       .names = BATCH_METADATA_MAX,
                                       .time = now,
                                       .last = now},
                   "metadata exceeds");
}

/* The last user's long label becomes metadata of each of its lines. */
static void do_push_growing(void *self)
{
    static char value[BATCH_LABELS_BYTES_MAX / 2];
    struct ingest_push *push = self;
    memset(value, 'v', sizeof(value));
    CHECK(begin(push, "growing") == ERR_OK);
    for (unsigned user = 0; user < INGEST_VALUES_MAX; user++) {
        add_stream(push, "growing", user);
        add_line(push, now, "");
    }
    struct label labels[] = {{BYTES_LITERAL("app"), BYTES_LITERAL("growing")},
                             {BYTES_LITERAL("user"), bytes_of(value, sizeof(value))}};
    batch_begin_stream(&push->writer, labels, 2);
    for (size_t i = 0; i < BATCH_BYTES_MAX / sizeof(value); i++) {
        add_line(push, now, "");
    }
    add_stream(push, "other", 0);
    for (int i = 0; i < 10000; i++) {
        add_line(push, now, "of another service");
    }
    ingest_commit(push);
}

static void a_stream_that_outgrows_the_batch_leaves_space_for_the_others(void **state)
{
    (void)state;
    struct ingest_push push;
    const clk_ms hour = this_hour();
    test_on_edge(cluster.nodes[0], do_push_growing, &push);
    wait_done();
    if (hour == this_hour()) {
        assert_in_range(push.writer.refused, 1, 200);
        assert_non_null(strstr(push.writer.why.text, "too many values"));
    }
}

static void the_streams_of_the_node_itself_are_never_too_many(void **state)
{
    (void)state;
    struct mixed_push mixed = {
        .sender = "node", .users = INGEST_VALUES_MAX + 2, .time = now, .last = now};
    (void)push_mixed(&mixed, 0);
    assert_string_equal(mixed.push.writer.why.text, "");
}

/* ---- the node -------------------------------------------------------------------------------- */

static int start(void **state)
{
    (void)state;
    now = (int64_t)loop_wall_clock() * 1000000;
    test_cluster_init(&cluster, 1);
    test_cluster_start_all(&cluster);
    (void)test_cluster_leader(&cluster);
    logs_node_start(&parts, cluster.nodes[0]);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    logs_node_stop(&parts);
    test_cluster_done(&cluster);
    return 0;
}

/* Pushes one span for each of `count` services. Returns the warning, which may be empty. */
static struct err_note push_span_services(const char *sender, unsigned count)
{
    struct ingest_push push;
    assert_int_equal(begin(&push, sender), ERR_OK);
    for (unsigned i = 0; i < count; i++) {
        char name[32];
        (void)snprintf(name, sizeof(name), "%s%u", sender, i);
        struct label list[] = {{LABEL_SPAN, BYTES_LITERAL("1")},
                               {LABEL_SERVICE, bytes_of_str(name)}};
        batch_begin_stream_unsanitized(&push.writer, list, COUNT_OF(list));
        batch_add_line(&push.writer, now, BYTES_LITERAL("{}"), NULL, 0);
    }
    ingest_finish_and_apply_limits(&push);
    ingest_cancel(&push);
    return push.writer.why;
}

static void a_sender_with_too_many_services_spares_other_senders(void **state)
{
    (void)state;
    const struct err_note flood = push_span_services("flood", INGEST_SERVICES_MAX + 1);
    const struct err_note other = push_span_services("other", 100);
    assert_string_equal(other.text, "");
    assert_non_null(strstr(flood.text, "this sender reached its limit of 5000 service names"));
}

static void too_many_services_in_spans_keep_the_marker_and_spare_the_logs(void **state)
{
    (void)state;
    struct ingest_label_limiter values = {0};
    struct ingest_kept_and_rejected_labels verdict;
    struct buf labels;
    buf_init(&labels, BATCH_LABELS_BYTES_MAX);
    for (uint32_t i = 0; i <= INGEST_SERVICES_MAX; i++) {
        struct label list[] = {{LABEL_SPAN, BYTES_LITERAL("1")},
                               {LABEL_SERVICE, bytes_of(&i, sizeof(i))}};
        buf_clear(&labels);
        assert_int_equal(labels_encode(list, COUNT_OF(list), &labels), ERR_OK);
        ingest_label_limiter_admit(&values, 0, buf_bytes(&labels), 0, &verdict);
    }
    assert_true(verdict.refused_count == 1 && bytes_eq(verdict.refused[0].name, LABEL_SERVICE));
    assert_true(verdict.kept_count == 2 && bytes_eq(verdict.kept[1].name, LABEL_SPAN));
    struct label of_logs = {LABEL_SERVICE, BYTES_LITERAL("web")};
    buf_clear(&labels);
    assert_int_equal(labels_encode(&of_logs, 1, &labels), ERR_OK);
    ingest_label_limiter_admit(&values, 0, buf_bytes(&labels), 0, &verdict);
    assert_int_equal(verdict.refused_count, 0);
    ingest_label_limiter_done(&values);
    buf_done(&labels);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(too_many_services_in_spans_keep_the_marker_and_spare_the_logs),
        cmocka_unit_test(a_sender_at_its_quota_waits_and_another_continues),
        cmocka_unit_test(labels_become_metadata_and_all_counts_once),
        cmocka_unit_test(a_bad_line_costs_only_itself),
        cmocka_unit_test(a_stream_that_outgrows_the_batch_leaves_space_for_the_others),
        cmocka_unit_test(the_streams_of_the_node_itself_are_never_too_many),
        cmocka_unit_test(a_sender_with_too_many_services_spares_other_senders),
    };
    return cmocka_run_group_tests(tests, start, stop);
}
