/* Prints the log lines of `flotilla logs` as text or as JSON, and parses times. */
#include "telemetry_cli/telemetry_cli.h"

#include "json_in/json_in.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define DIM   "\x1b[2m"
#define PLAIN "\x1b[0m"

enum {
    SHOWN_BYTES_MAX = 64 * 1024 * 1024,
    ENTRY_INDENT = 4,
    PRINT_BYTES = 64 * 1024
};

json_t *cli_logs_parse_json(struct bytes text)
{
    return json_loadb((const char *)text.data, text.len, JSON_ALLOW_NUL, NULL);
}

void cli_logs_write_escaped(struct writer *to, struct bytes text)
{
    while (text.len > 0) {
        size_t len = text.data[0] == '\t' ? 1 : text_shown_len(text);
        char escape[sizeof("\\x1b")] = "\\n";
        if (len == 0 && text.data[0] != '\n') {
            (void)snprintf(escape, sizeof(escape), "\\x%02x", text.data[0]);
        }
        write_raw(to, len > 0 ? bytes_of(text.data, len) : bytes_of_str(escape));
        text = bytes_from(text, len > 0 ? len : 1);
    }
}

void cli_logs_write_indented(struct writer *to, struct bytes text, size_t indent)
{
    for (;;) {
        struct bytes line = bytes_of(text.data, bytes_find(text, '\n'));
        const bool is_last = line.len == text.len;
        text = bytes_from(text, is_last ? line.len : line.len + 1);
        line.len -= !is_last && line.len > 0 && line.data[line.len - 1] == '\r' ? 1 : 0;
        cli_logs_write_escaped(to, line);
        if (is_last) {
            return;
        }
        write_u8(to, '\n');
        for (size_t i = 0; i < indent; i++) {
            write_u8(to, ' ');
        }
    }
}

bool cli_logs_should_use_colour(void)
{
    const char *unwanted = getenv("NO_COLOR");
    const char *terminal = getenv("TERM");
    return isatty(STDOUT_FILENO) == 1 && (unwanted == NULL || unwanted[0] == '\0') &&
           (terminal == NULL || strcmp(terminal, "dumb") != 0);
}

static void print_warning_list(const struct cli_work *work, const json_t *warnings)
{
    for (size_t i = 0; i < json_array_size(warnings); i++) {
        struct bytes text = json_in_text(json_array_get(warnings, i));
        char *shown = mem_dup_bytes(text);
        text_hide_controls((uint8_t *)shown, text.len);
        (void)client_fail(&work->client, CLIENT_OK, "warning: %s", shown);
        mem_free(shown);
    }
}

void cli_logs_print_warnings(const struct cli_work *work, const json_t *answer)
{
    print_warning_list(work, json_object_get(answer, "warnings"));
    print_warning_list(work, json_object_get(answer, "infos"));
}

static int compare_cli_lines(const void *left, const void *right)
{
    const struct cli_log_line *a = left;
    const struct cli_log_line *b = right;
    return a->time != b->time ? (a->time > b->time) - (a->time < b->time)
                              : (a->place > b->place) - (a->place < b->place);
}

struct cli_log_line *cli_logs_collect_lines(const json_t *streams, bool backward, size_t *ret_count)
{
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(streams); i++) {
        count += json_array_size(json_object_get(json_array_get(streams, i), "values"));
    }
    struct cli_log_line *lines = mem_alloc_array(count + 1, sizeof(*lines));
    size_t at = 0;
    JSON_IN_FOREACH (stream, streams) {
        const json_t *values = json_object_get(stream, "values");
        for (size_t k = 0; k < json_array_size(values); k++, at++) {
            const json_t *value = json_array_get(values, k);
            uint64_t time = 0;
            enum err err = text_parse_u64(json_in_text(json_array_get(value, 0)), &time);
            lines[at] =
                (struct cli_log_line){.time = err == ERR_OK ? (int64_t)(time & INT64_MAX) : 0,
                                      .place = backward ? count - at : at,
                                      .stream = json_object_get(stream, "stream"),
                                      .value = value};
        }
    }
    qsort(lines, count, sizeof(*lines), compare_cli_lines);
    *ret_count = count;
    return lines;
}

static json_t *get_line_labels_of_category(const struct cli_log_line *line, const char *name)
{
    return json_object_get(json_array_get(line->value, 2), name);
}

/* Returns the value of the first of `names` that the line has as a label or as structured metadata.
 * `names` is NULL-terminated. */
static struct bytes label_of_line(const struct cli_log_line *line, const char *const *names)
{
    const json_t *found = NULL;
    for (; *names != NULL && found == NULL; names++) {
        found = json_object_get(line->stream, *names);
        if (found == NULL) {
            found =
                json_object_get(get_line_labels_of_category(line, "structuredMetadata"), *names);
        }
    }
    return json_in_text(found);
}

static const char *colour_of_line(const struct cli_log_line *line)
{
    static const char *const LEVEL[] = {"detected_level", NULL};
    static const char *const COLOURS[][2] = {{"fatal", "\x1b[1;31m"}, {"critical", "\x1b[1;31m"},
                                             {"error", "\x1b[31m"},   {"warn", "\x1b[33m"},
                                             {"debug", DIM},          {"trace", DIM}};
    struct bytes level = label_of_line(line, LEVEL);
    for (size_t i = 0; i < COUNT_OF(COLOURS); i++) {
        if (bytes_eq_str(level, COLOURS[i][0])) {
            return COLOURS[i][1];
        }
    }
    return "";
}

/* Writes one escaped field of an output line, followed by the separator `behind`. `colour` is an
 * ANSI escape sequence, or NULL for no colour. */
static void write_output_field(struct writer *to, const char *colour, struct bytes text,
                               char behind)
{
    write_raw(to, bytes_of_str(colour != NULL ? colour : ""));
    text = text.len > 0 ? text : BYTES_LITERAL("-");
    if (behind == '\n') {
        cli_logs_write_indented(to, text, ENTRY_INDENT);
    } else {
        cli_logs_write_escaped(to, text);
    }
    write_raw(to, bytes_of_str(colour != NULL ? PLAIN : ""));
    write_u8(to, (uint8_t)behind);
}

static void write_cli_line(struct writer *to, const struct cli_log_line *line, bool colours)
{
    static const char *const PLACE[] = {
        "node", "host", "hostname", "host_name", "instance", "service_instance_id", NULL};
    static const char *const SERVICE[] = {"service_name", NULL};
    struct bytes text = json_in_text(json_array_get(line->value, 1));
    char time[25];
    while (text.len > 0 && (text.data[text.len - 1] == '\n' || text.data[text.len - 1] == '\r')) {
        text.len--;
    }
    text_utc((uint64_t)(line->time / CLI_LOGS_MS), time);
    write_output_field(to, colours ? DIM : NULL, bytes_of_str(time), ' ');
    write_output_field(to, colours ? "\x1b[35m" : NULL, label_of_line(line, PLACE), ' ');
    write_output_field(to, colours ? "\x1b[36m" : NULL, label_of_line(line, SERVICE), ' ');
    write_output_field(to, colours ? colour_of_line(line) : NULL, text, '\n');
}

/* Prints the log line as a JSON object on a single line. */
static bool print_line_as_json(const struct cli_log_line *line)
{
    json_t *object = json_pack("{sO*sO*sO*sO*sO*}", "time", json_array_get(line->value, 0),
                               "labels", line->stream, "line", json_array_get(line->value, 1),
                               "metadata", get_line_labels_of_category(line, "structuredMetadata"),
                               "parsed", get_line_labels_of_category(line, "parsed"));
    size_t len = json_dumpb(object, NULL, 0, JSON_COMPACT);
    char *text = mem_alloc(len + 1);
    text[json_dumpb(object, text, len, JSON_COMPACT)] = '\n';
    bool is_printed = client_put_json(bytes_of(text, len + 1));
    mem_free(text);
    json_decref(object);
    return is_printed;
}

int cli_logs_print(const struct cli_work *work, const struct cli_log_line *lines, size_t count)
{
    bool colours = cli_logs_should_use_colour();
    struct buf text;
    buf_init(&text, SHOWN_BYTES_MAX);
    struct writer to = writer_of(&text);
    int code = CLIENT_OK;
    for (size_t i = 0; i < count && code == CLIENT_OK; i++) {
        if (!work->options.json) {
            write_cli_line(&to, &lines[i], colours);
        }
        if (to.err != ERR_OK || (work->options.json && !print_line_as_json(&lines[i]))) {
            code = client_fail(&work->client, CLIENT_FAILED, "cannot write the output");
        } else if (text.len >= PRINT_BYTES || i + 1 == count) {
            code = client_print(&work->client, buf_bytes(&text));
            buf_clear(&text);
        }
    }
    buf_done(&text);
    return code;
}

int cli_logs_read_time(const struct cli_call *call, const char *flag, const char *text, int64_t now,
                       int64_t *ret_time)
{
    const uint64_t ms_max = INT64_MAX / CLI_LOGS_MS;
    uint64_t ms = 0;
    if (text_parse_utc(bytes_of_str(text), &ms) == ERR_OK && ms <= ms_max) {
        *ret_time = (int64_t)ms * CLI_LOGS_MS;
    } else if (text_read_time_ms(bytes_of_str(text), &ms) == ERR_OK && ms <= ms_max) {
        const int64_t age = (int64_t)ms * CLI_LOGS_MS;
        *ret_time = now > age ? now - age : 0;
    } else {
        return cli_usage(call,
                         "--%s: invalid time \"%s\": expected an age such as 10m, 2h or 7d, or a "
                         "timestamp such as 2026-01-31T12:00:00Z",
                         flag, text);
    }
    return CLIENT_OK;
}
