/* Fuzz target of reading traces. The first byte selects the goal and the format. Each further line
 * is a stored row, in which "|" separates the text from the values of a span's metadata. Every
 * query must parse, and the reading must end with a response or a known error. The same bytes
 * are also read as the summaries of spans that another node sends. */
#include "logql_promql_parser/ql_parser.h"
#include "mem/mem.h"
#include "trace/trace.h"
#include "trace/trace_calls.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define ID "4bf92f3577b34da6a3ce929d0e0e4736"

static struct bytes next_input_field(struct bytes *rest, uint8_t separator)
{
    const struct bytes piece = bytes_of(rest->data, bytes_find(*rest, separator));
    *rest = bytes_from(*rest, min_u64(piece.len + 1, rest->len));
    return piece;
}

static void feed_rows(struct trace_lookup *reading, struct bytes rows)
{
    static const char *const NAMES[] = {"service_name", "span_id", "parent_id", "kind",
                                        "status",       "client",  "server",    "duration_us"};
    struct buf set;
    buf_init(&set, 1 << 24);
    for (int64_t time = 0; rows.len > 0; time += 1000000) {
        struct bytes line = next_input_field(&rows, '\n');
        struct trace_result_row row = {
            .time = time, .text = next_input_field(&line, '|'), .value = 3};
        struct label labels[COUNT_OF(NAMES) + 1] = {{BYTES_LITERAL("trace_id"), BYTES_LITERAL(ID)}};
        for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
            labels[i + 1] = (struct label){bytes_of_str(NAMES[i]), next_input_field(&line, '|')};
        }
        buf_clear(&set);
        CHECK_OK(labels_encode(labels, COUNT_OF(labels), &set));
        row.labels = row.metadata = buf_bytes(&set);
        trace_lookup_add_query_result(reading, &row);
    }
    buf_done(&set);
}

static void check_query_parses(const struct trace_log_store_query *query)
{
    struct arena arena;
    struct ql_query parsed;
    struct err_note note = {""};
    arena_init(&arena, 4096, 1 << 22);
    CHECK_OK(ql_parse(query->text,
                      query->kind == TRACE_QUERY_SAMPLES ? QL_DIALECT_PROMQL : QL_DIALECT_LOGQL,
                      &arena, &parsed, &note));
    arena_done(&arena);
}

static void count_calls(struct bytes summaries)
{
    struct trace_call_table *table = trace_call_table_new((struct hash_seed){1, 2});
    struct buf batch;
    struct batch_writer writer;
    buf_init(&batch, BATCH_BYTES_MAX);
    batch_writer_init(&writer, &batch);
    trace_call_table_add(table, summaries, 0);
    trace_call_table_write(table, BYTES_LITERAL("n1"), &writer);
    CHECK_OK(writer.err);
    buf_done(&batch);
    trace_call_table_free(table);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    count_calls(bytes_of(data, size));
    struct bytes rows = bytes_of(data + 1, size - 1);
    struct bytes conditions = next_input_field(&rows, '\n');
    struct trace_request request = {
        .kind = (enum trace_request_kind)(data[0] % 8 % TRACE_REQUEST_KINDS),
        .end = INT64_C(1) << 40,
        .limit = 2};
    request.as_jaeger = (data[0] & 8) != 0 || request.kind > TRACE_MAP;
    request.service = next_input_field(&conditions, '|');
    request.operation = next_input_field(&conditions, '|');
    request.tags[0].name = next_input_field(&conditions, '|');
    request.tags[0].value = conditions;
    request.tag_count = request.tags[0].name.len > 0;
    CHECK(trace_id_parse(BYTES_LITERAL(ID), request.id));

    struct trace_lookup *reading = trace_lookup_new(&request);
    for (struct trace_log_store_query query; trace_lookup_next_query(reading, &query);) {
        check_query_parses(&query);
        feed_rows(reading, rows);
    }
    struct buf response;
    struct err_note note = {""};
    buf_init(&response, 1 << 24);
    const enum err err = trace_lookup_write_json(reading, false, &response, &note);
    CHECK(err == ERR_OK || err == ERR_NOT_FOUND || err == ERR_TOO_LARGE);
    buf_done(&response);
    trace_lookup_free(reading);
    return 0;
}
