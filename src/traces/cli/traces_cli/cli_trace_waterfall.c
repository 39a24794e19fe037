/* Prints the waterfall of `flotilla trace`. All texts of a trace are untrusted, and are escaped. */
#include "json_in/json_member.h"
#include "telemetry_cli/telemetry_cli.h"
#include "text/text.h"
#include "traces_cli/traces_cli.h"

#include <stdio.h>

#define RED   "\x1b[31m"
#define DIM   "\x1b[2m"
#define PLAIN "\x1b[0m"

enum {
    LOG_INDENT = 21, /* of the further lines of a log entry */
    BAR_COLUMNS = 24,
    INDENT_MAX = 20, /* deeper spans are not indented further */
    WATERFALL_BYTES_MAX = 256 * 1024 * 1024,
    PIECE_BYTES_MAX = 256
};

struct waterfall_printer {
    struct writer to;
    uint64_t start_us;
    uint64_t duration_us;
    bool has_colour;
    bool with_attributes;
    const json_t *process; /* of the previous span */
};

const char *traces_cli_format_duration(uint64_t us, char dest[TRACES_CLI_DURATION_MAX])
{
    const double value = (double)us / (us < 1000 ? 1 : us < 1000000 ? 1e3 : 1e6);
    const int decimals = us < 1000 || value >= 100 ? 0 : value >= 10 ? 1 : 2;
    const char *unit = us < 1000 ? "us" : us < 1000000 ? "ms" : "s";
    (void)snprintf(dest, TRACES_CLI_DURATION_MAX, "%.*f%s", decimals, value, unit);
    return dest;
}

/* Writes `before` and the escaped member `key` of `object`, unless that member is empty. */
static void write_prefixed_member_text(struct waterfall_printer *w, const char *before,
                                       const json_t *object, const char *key)
{
    struct bytes text = text_trim(json_member_text(object, key));
    if (text.len > 0) {
        write_raw(&w->to, bytes_of_str(before));
        cli_logs_write_escaped(&w->to, text);
    }
}

static size_t bar_column_at_time(const struct waterfall_printer *w, uint64_t time_us)
{
    const uint64_t offset_us = time_us > w->start_us ? time_us - w->start_us : 0;
    const double share = (double)offset_us / (double)max_u64(w->duration_us, 1);
    return share < 1 ? (size_t)(share * BAR_COLUMNS) : BAR_COLUMNS - 1;
}

/* Writes the columns before a row's text. `duration_us` is NULL for a point in time. */
static void write_time_columns_and_bar(struct waterfall_printer *w, const char *colour,
                                       uint64_t time_us, const uint64_t *duration_us,
                                       uint64_t depth)
{
    char offset[TRACES_CLI_DURATION_MAX + 1] = "-";
    char duration[TRACES_CLI_DURATION_MAX];
    char bar[BAR_COLUMNS + 1] = "";
    char text[PIECE_BYTES_MAX];
    const bool is_early = time_us < w->start_us;
    const size_t first = bar_column_at_time(w, time_us);
    const size_t last = bar_column_at_time(w, time_us + (duration_us != NULL ? *duration_us : 0));
    memset(bar, ' ', BAR_COLUMNS);
    memset(bar + first, duration_us != NULL ? '=' : '.', last > first ? last - first + 1 : 1);
    (void)traces_cli_format_duration(is_early ? w->start_us - time_us : time_us - w->start_us,
                                     offset + is_early);
    (void)snprintf(text, sizeof(text), "%s%8s %8s |%s| %*s", w->has_colour ? colour : "", offset,
                   duration_us != NULL ? traces_cli_format_duration(*duration_us, duration) : "",
                   bar, (int)(2 * min_u64(depth, INDENT_MAX)), "");
    write_raw(&w->to, bytes_of_str(text));
}

static void end_row(struct waterfall_printer *w)
{
    write_raw(&w->to, bytes_of_str(w->has_colour ? PLAIN "\n" : "\n"));
}

static void write_attributes(struct waterfall_printer *w, json_t *attributes)
{
    const char *key = NULL;
    const json_t *value = NULL;
    json_object_foreach(attributes, key, value)
    {
        const size_t flags = JSON_ENCODE_ANY | JSON_COMPACT;
        const size_t len = json_dumpb(value, NULL, 0, flags);
        char *text = mem_alloc(len + 1);
        write_u8(&w->to, ' ');
        cli_logs_write_escaped(&w->to, bytes_of_str(key));
        write_u8(&w->to, '=');
        cli_logs_write_escaped(&w->to, bytes_of(text, json_dumpb(value, text, len, flags)));
        mem_free(text);
    }
}

static void write_span_rows(struct waterfall_printer *w, const json_t *span)
{
    const uint64_t duration_us = client_number(span, "duration_us");
    const uint64_t depth = client_number(span, "depth");
    const bool is_error = json_member_is_true(span, "error");
    write_time_columns_and_bar(w, is_error ? RED : "", client_number(span, "start_us"),
                               &duration_us, depth);
    write_prefixed_member_text(w, "", span, "service");
    write_prefixed_member_text(w, " -> ", span, "callee");
    write_prefixed_member_text(w, ": ", span, "name");
    if (is_error) {
        write_raw(&w->to, BYTES_LITERAL("  ERROR"));
        write_prefixed_member_text(w, " ", span, "message");
    }
    if (json_member_is_true(span, "parent_missing")) {
        write_prefixed_member_text(w, "  (missing parent ", span, "parent_id");
        write_u8(&w->to, ')');
    }
    write_attributes(w, w->with_attributes ? json_object_get(span, "attributes") : NULL);
    end_row(w);
    json_t *process = json_object_get(span, "process");
    if (w->with_attributes && json_object_size(process) > 0 && !json_equal(process, w->process)) {
        write_time_columns_and_bar(w, DIM, client_number(span, "start_us"), NULL, depth + 1);
        write_raw(&w->to, BYTES_LITERAL("resource"));
        write_attributes(w, process);
        end_row(w);
    }
    w->process = process;
    const json_t *events = w->with_attributes ? json_object_get(span, "events") : NULL;
    JSON_IN_FOREACH (event, events) {
        write_time_columns_and_bar(w, DIM, client_number(event, "time_us"), NULL, depth + 1);
        write_prefixed_member_text(w, "event ", event, "name");
        write_attributes(w, json_object_get(event, "attributes"));
        end_row(w);
    }
}

static void write_log_row(struct waterfall_printer *w, const json_t *log)
{
    write_time_columns_and_bar(w, DIM, client_number(log, "time_us"), NULL,
                               client_number(log, "depth"));
    write_prefixed_member_text(w, "log ", log, "service");
    write_raw(&w->to, BYTES_LITERAL(": "));
    cli_logs_write_indented(&w->to, text_trim(json_member_text(log, "text")), LOG_INDENT);
    end_row(w);
}

static void write_waterfall_head(struct waterfall_printer *w, const json_t *trace)
{
    char start[25];
    char duration[TRACES_CLI_DURATION_MAX];
    char text[PIECE_BYTES_MAX];
    text_utc(w->start_us / 1000, start);
    write_prefixed_member_text(w, "Trace ", trace, "trace_id");
    (void)snprintf(text, sizeof(text),
                   "  start %s  duration %s  spans %zu  log entries %zu\n\n%8s %8s  %*s  SPAN\n",
                   start, traces_cli_format_duration(w->duration_us, duration),
                   json_array_size(json_object_get(trace, "spans")),
                   json_array_size(json_object_get(trace, "logs")), "START", "DURATION",
                   BAR_COLUMNS, "");
    write_raw(&w->to, bytes_of_str(text));
}

int traces_cli_print_waterfall(const struct cli_work *work, const json_t *trace,
                               bool with_attributes)
{
    const json_t *spans = json_object_get(trace, "spans");
    const json_t *logs = json_object_get(trace, "logs");
    struct buf text;
    buf_init(&text, WATERFALL_BYTES_MAX);
    struct waterfall_printer w = {.to = writer_of(&text),
                                  .start_us = client_number(trace, "start_us"),
                                  .duration_us = client_number(trace, "duration_us"),
                                  .has_colour = cli_logs_should_use_colour(),
                                  .with_attributes = with_attributes};
    write_waterfall_head(&w, trace);
    for (size_t i = 0, k = 0; i <= json_array_size(spans); i++) {
        while (k < json_array_size(logs) &&
               client_number(json_array_get(logs, k), "position") <= i) {
            write_log_row(&w, json_array_get(logs, k++));
        }
        if (i < json_array_size(spans)) {
            write_span_rows(&w, json_array_get(spans, i));
        }
    }
    const int code = w.to.err == ERR_OK
                         ? client_print(&work->client, buf_bytes(&text))
                         : client_fail(&work->client, CLIENT_FAILED, "the trace is too large");
    buf_done(&text);
    return code;
}
