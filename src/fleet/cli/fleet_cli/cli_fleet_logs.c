/* Fetches the output of deployed instances from the log store, for the deployment commands.
 *
 * The log store may be unavailable, or the user may lack access to it. For a run-once instance,
 * such as a test, the fallback is the tail of its output that is included in its status report. */
#include "fleet_cli/fleet_cli.h"
#include "logs_cli/logs_cli.h"
#include "text/escape.h"

#include <stdio.h>

enum {
    LAST_LINES = 20,
    OUTPUT_LINES = 1000, /* maximum lines per query */
    /* polls for the last lines, which may reach the log store after the exit report */
    OUTPUT_TRIES = 10,
    OUTPUT_PAUSE_MS = 100,
    LOG_QUERY_TIMEOUT_S = 3
};

/* Runs a LogQL query and returns the resulting streams, or NULL on failure. The caller owns the
 * result. */
static json_t *query_logs(const struct client *client, const char *query, const char *more)
{
    struct client hasty = *client;
    struct buf target;
    json_t *answer = NULL;
    hasty.timeout_s = LOG_QUERY_TIMEOUT_S;
    buf_init(&target, CLIENT_TARGET_MAX);
    if (buf_printf(&target, "/loki/api/v1/query_range?timeout=2s&%s&query=", more) == ERR_OK &&
        text_percent_encode(bytes_of_str(query), "", &target) == ERR_OK &&
        buf_append(&target, bytes_of("", 1)) == ERR_OK) {
        answer = cli_fleet_try_get(&hasty, (const char *)target.data);
    }
    buf_done(&target);
    json_t *streams = json_incref(json_object_get(json_object_get(answer, "data"), "result"));
    json_decref(answer);
    return streams;
}

json_t *cli_fleet_fetch_recent_logs(const struct client *client, const char *name, unsigned release)
{
    char query[CLI_FLEET_PATH_MAX];
    char more[CLI_FLEET_TEXT_MAX];
    if (release > 0) {
        (void)snprintf(query, sizeof(query), "{service_name=\"%s\",release=\"%u\"}", name, release);
    } else {
        (void)snprintf(query, sizeof(query), "{service_name=\"%s\"}", name);
    }
    (void)snprintf(more, sizeof(more), "since=24h&limit=%d", LAST_LINES);
    json_t *streams = query_logs(client, query, more);
    if (streams == NULL) {
        return NULL;
    }
    size_t count = 0;
    struct cli_log_line *lines = cli_logs_collect_lines(streams, true, &count);
    json_t *all = json_array();
    for (size_t i = 0; i < count; i++) {
        char time[25];
        text_utc((uint64_t)(lines[i].time / CLI_LOGS_MS), time);
        (void)json_array_append_new(all, json_pack("{sssssO*}", "time", time, "instance",
                                                   client_text(lines[i].stream, "instance"), "line",
                                                   json_array_get(lines[i].value, 1)));
    }
    mem_free(lines);
    json_decref(streams);
    return all;
}

/* True if `text` ends with `line`. Only the length of the shorter string is compared, because the
 * text may have been truncated. */
static bool text_ends_with_line(struct bytes text, struct bytes line)
{
    uint8_t *plain = mem_alloc(line.len + 1);
    text = text_trim(text);
    line = text_trim(text_strip_escapes(line, plain));
    const size_t len = text.len < line.len ? text.len : line.len;
    const bool is_end =
        len > 0 && bytes_eq(bytes_from(text, text.len - len), bytes_from(line, line.len - len));
    mem_free(plain);
    return is_end;
}

/* Fetches and prints the next page of the instance's output. Returns true if more lines may be
 * available immediately. */
static bool print_next_instance_log_page(struct cli_instance_log_cursor *output,
                                         const struct cli_api_resource_watch *watch,
                                         const json_t *instance, uint64_t since_ms)
{
    char query[CLI_FLEET_PATH_MAX];
    char more[CLI_FLEET_PATH_MAX];
    (void)snprintf(query, sizeof(query), "{service_name=\"%s\",release=\"%u\"} | instance=\"%s\"",
                   client_text(watch->now, "name"), cli_fleet_uint_field(instance, "release"),
                   client_text(instance, "id"));
    const int64_t from = output->time > 0 ? output->time : (int64_t)since_ms * CLI_LOGS_MS;
    (void)snprintf(more, sizeof(more), "direction=forward&start=%019lld&limit=%d", (long long)from,
                   OUTPUT_LINES);
    json_t *streams = query_logs(&watch->client, query, more);
    size_t count = 0;
    struct cli_log_line *lines = cli_logs_collect_lines(streams, false, &count);
    const size_t known = output->at_time;
    for (size_t i = known; i < count; i++) {
        const struct bytes text = json_in_text(json_array_get(lines[i].value, 1));
        cli_fleet_print_prefixed_lines(watch->work, "    | ",
                                       text.len > 0 ? text : BYTES_LITERAL("\n"));
        output->at_time = lines[i].time == output->time ? output->at_time + 1 : 1;
        output->time = lines[i].time;
    }
    const struct bytes report = json_in_text(json_object_get(instance, "text"));
    for (size_t i = count; i > 0 && !output->is_whole && count - i < LAST_LINES; i--) {
        output->is_whole =
            !cli_fleet_field_is_truthy(instance, "alive") && count < OUTPUT_LINES &&
            text_ends_with_line(report, json_in_text(json_array_get(lines[i - 1].value, 1)));
    }
    mem_free(lines);
    json_decref(streams);
    return count == OUTPUT_LINES && count > known;
}

void cli_print_new_instance_output(struct cli_instance_log_cursor *output,
                                   const struct cli_api_resource_watch *watch,
                                   const json_t *instance, uint64_t since_ms)
{
    const struct bytes report = json_in_text(json_object_get(instance, "text"));
    const bool has_ended = !cli_fleet_field_is_truthy(instance, "alive");
    const bool has_more = has_ended && text_trim(report).len > 0;
    for (int tries = 0; tries < (has_more ? OUTPUT_TRIES : 1) && !output->is_whole;) {
        cli_pause_ms(tries > 0 ? OUTPUT_PAUSE_MS : 0);
        tries +=
            print_next_instance_log_page(output, watch, instance, since_ms) && has_ended ? 0 : 1;
    }
    if (has_more && !output->is_whole) {
        if (output->time > 0) {
            cli_fleet_print(watch->work, "    end of the output:");
        }
        cli_fleet_print_prefixed_lines(watch->work, "    | ", report);
    }
}
