/* Tests how spans are paired and counted as they arrive. */
#include "lines/sample.h"
#include "span/span.h"
#include "test.h"
#include "trace/trace_calls.h"

#include <stdio.h>

struct test_span {
    const char *service;
    const char *id;
    const char *parent;
    const char *kind;
    const char *text;
};

struct expected_edge {
    const char *client;
    const char *server;
    bool is_inferred;
    int64_t calls;
};

static struct buf samples;

static void add_span_with_status(struct trace_call_table *table, struct test_span span,
                                 const char *status, clk_ns now)
{
    struct label fields[] = {{SPAN_TRACE_ID, BYTES_LITERAL("t")},
                             {SPAN_ID, bytes_of_str(span.id)},
                             {SPAN_PARENT_ID, bytes_of_str(span.parent)},
                             {SPAN_STATUS, bytes_of_str(status)},
                             {SPAN_KIND, bytes_of_str(span.kind)}};
    struct buf metadata;
    struct buf summary;
    buf_init(&metadata, 1024);
    buf_init(&summary, 1024);
    assert_int_equal(labels_encode(fields, COUNT_OF(fields), &metadata), ERR_OK);
    const struct log_entry line = {1000000000, bytes_of_str(span.text), buf_bytes(&metadata)};
    struct writer to = writer_of(&summary);
    trace_calls_summarize(table, bytes_of_str(span.service), &line, &to);
    trace_call_table_add(table, buf_bytes(&summary), now);
    buf_done(&metadata);
    buf_done(&summary);
}

static void add_span(struct trace_call_table *table, struct test_span span, clk_ns now)
{
    add_span_with_status(table, span, "", now);
}

static void write_samples(struct trace_call_table *table)
{
    struct buf batch;
    struct batch_writer writer;
    buf_init(&batch, BATCH_BYTES_MAX);
    batch_writer_init(&writer, &batch);
    writer.has_binary_samples = true;
    trace_call_table_write(table, BYTES_LITERAL("n1"), &writer);
    assert_int_equal(buf_append(&samples, buf_bytes(&batch)), ERR_OK);
    buf_done(&batch);
}

/* Adds up the written samples of one edge, or of all edges if `edge` is NULL. */
static int64_t count_calls(const struct expected_edge *edge)
{
    double sum = 0;
    for (struct bytes rest = buf_bytes(&samples), labels, lines;
         batch_next_stream(&rest, &labels, &lines);) {
        const bool is_wanted =
            edge == NULL ||
            (bytes_eq_str(labels_get(labels, BYTES_LITERAL("client")), edge->client) &&
             bytes_eq_str(labels_get(labels, BYTES_LITERAL("server")), edge->server) &&
             (labels_get(labels, BYTES_LITERAL("inferred")).len > 0) == edge->is_inferred);
        for (struct log_entry line; is_wanted && batch_next_line(&lines, &line);) {
            double value = 0;
            assert_true(sample_decode(line.text, &value));
            sum += value;
        }
    }
    return (int64_t)sum;
}

static void a_call_has_failed_if_its_client_span_says_so(void **state)
{
    (void)state;
    static const char *const KINDS[] = {"server", "client"}; /* of the failed parent */
    for (size_t i = 0; i < 2 * COUNT_OF(KINDS); i++) {
        struct trace_call_table *table = trace_call_table_new((struct hash_seed){1, 2});
        const struct test_span callee = {"api", "2", "1", "server", "{}"};
        buf_init(&samples, BATCH_BYTES_MAX);
        if (i >= COUNT_OF(KINDS)) {
            add_span(table, callee, 0);
        }
        add_span_with_status(table, (struct test_span){"web", "1", "", KINDS[i % 2], "{}"}, "error",
                             0);
        add_span(table, callee, 0);
        write_samples(table);
        assert_int_equal(count_calls(NULL), 1);
        assert_int_equal(memmem(samples.data, samples.len, "true", 4) != NULL, i % 2);
        trace_call_table_free(table);
        buf_done(&samples);
    }
}

static void calls_count_once_in_every_order_of_arrival(void **state)
{
    (void)state;
    static const struct test_span SPANS[] = {
        {"web", "1", "", "client", "{\"attributes\":{\"peer.service\":\"api\"}}"},
        {"api", "1", "", "server", "{}"}, /* shares its ID, as in Zipkin */
        {"api", "2", "1", "client", "{\"attributes\":{\"db.system\":\"redis\"}}"},
        {"api", "3", "1", "client", "{\"attributes\":{\"peer.service\":\"stock\"}}"},
        {"stock", "4", "3", "server", "{}"}};
    static const struct expected_edge EDGES[] = {{"web", "api", false, 1},
                                                 {"api", "redis", true, 1},
                                                 {"api", "stock", false, 1},
                                                 {"web", "api", true, 0},
                                                 {"api", "stock", true, 0}};
    for (size_t order = 0; order < 120; order++) {
        struct trace_call_table *table = trace_call_table_new((struct hash_seed){1, 2});
        size_t left[] = {0, 1, 2, 3, 4};
        buf_init(&samples, BATCH_BYTES_MAX);
        for (size_t count = COUNT_OF(left), rest = order; count > 0; rest /= count--) {
            add_span(table, SPANS[left[rest % count]], 0);
            left[rest % count] = left[count - 1];
            write_samples(table);
        }
        for (size_t i = 0; i < COUNT_OF(SPANS); i++) {
            add_span(table, SPANS[i], 0);
        }
        write_samples(table);
        for (size_t i = 0; i < COUNT_OF(EDGES); i++) {
            assert_int_equal(count_calls(&EDGES[i]), EDGES[i].calls);
        }
        assert_int_equal(count_calls(NULL), 3);
        assert_false(trace_call_table_expire(table, TRACE_CALLS_PAIRING_TIME));
        trace_call_table_free(table);
        buf_done(&samples);
    }
}

static void spans_that_are_forgotten_early_are_counted(void **state)
{
    (void)state;
    struct trace_call_table *table = trace_call_table_new((struct hash_seed){1, 2});
    buf_init(&samples, BATCH_BYTES_MAX);
    for (unsigned i = 0; i < TRACE_CALLS_SPANS_MAX + 9; i++) {
        char id[16];
        (void)snprintf(id, sizeof(id), "%u", i);
        add_span(table, (struct test_span){"web", id, "", "", ""}, i < 2 ? 0 : CLK_S(60));
    }
    write_samples(table);
    assert_int_equal(count_calls(&(struct expected_edge){"", "", false, 0}), 7);
    trace_call_table_free(table);
    buf_done(&samples);
}

static void calls_beyond_the_unwritten_counts_are_counted_as_lost(void **state)
{
    (void)state;
    struct trace_call_table *table = trace_call_table_new((struct hash_seed){1, 2});
    buf_init(&samples, 4 * BATCH_BYTES_MAX);
    add_span(table, (struct test_span){"web", "root", "", "", ""}, 0);
    for (unsigned i = 0; i < TRACE_CALLS_COUNTS_MAX + 3; i++) {
        char id[16];
        (void)snprintf(id, sizeof(id), "%u", i);
        add_span(table, (struct test_span){id, id, "root", "", ""}, 0);
    }
    while (trace_call_table_expire(table, TRACE_CALLS_PAIRING_TIME)) {
        write_samples(table);
    }
    assert_int_equal(count_calls(&(struct expected_edge){"", "", false, 0}), 3);
    trace_call_table_free(table);
    buf_done(&samples);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(calls_count_once_in_every_order_of_arrival),
        cmocka_unit_test(a_call_has_failed_if_its_client_span_says_so),
        cmocka_unit_test(spans_that_are_forgotten_early_are_counted),
        cmocka_unit_test(calls_beyond_the_unwritten_counts_are_counted_as_lost),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
