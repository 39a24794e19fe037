/* Collects from all nodes the clients that the default policy deny would lock out, and prints them
 * for `flotilla access init` and `flotilla access default deny`. */
#include "client/client_origin.h"
#include "cluster_cli/cluster_cli.h"
#include "json_in/json_member.h"
#include "mem/mem.h"
#include "text/text.h"

#include <stdio.h>
#include <stdlib.h>

#define DENIALS_PATH "/v1/flotilla/access/denials"
#define STATUS_PATH  "/v1/flotilla/status?stale"

enum {
    /* A blocking query lasts up to 10 minutes, so all steady clients appear within this time. */
    SETTLED_S = 10 * 60,
    LABEL_MAX = 512
};

/* ---- collecting ------------------------------------------------------------------------------ */

static const char *format_age(uint64_t seconds, char dest[TEXT_DURATION_MAX])
{
    const uint64_t unit = seconds >= 3600 ? 3600 : seconds >= 60 ? 60 : 1;
    (void)snprintf(dest, TEXT_DURATION_MAX, "%llu%s", (unsigned long long)(seconds / unit),
                   unit == 3600 ? "h"
                   : unit == 60 ? "m"
                                : "s");
    return dest;
}

/* Returns {"node", "reason", "text"} if the node's response may lack clients, and otherwise
 * NULL. */
static json_t *describe_gap(const char *node, const json_t *response)
{
    char age[TEXT_DURATION_MAX];
    const json_t *restarted = json_object_get(response, "restarted_s");
    const char *reason = NULL;
    json_t *text = NULL;
    if (!json_is_object(response)) {
        reason = "no_response";
        text = json_sprintf("%s did not report its clients: it is down or runs an older version",
                            node);
    } else if (json_member_is_true(response, "overflowed")) {
        reason = "overflowed";
        text = json_sprintf("%s had more clients than it can remember", node);
    } else if (restarted != NULL && json_integer_value(restarted) < SETTLED_S) {
        reason = "restarted";
        text = json_sprintf("%s restarted %s ago, and does not know earlier requests", node,
                            format_age(client_number(response, "restarted_s"), age));
    }
    return reason == NULL ? NULL
                          : json_pack("{ssssso}", "node", node, "reason", reason, "text", text);
}

static void format_label(const json_t *row, char dest[LABEL_MAX])
{
    const char *agent = client_text(row, "agent");
    const char *token = client_text(row, "token");
    if (client_text(row, "service")[0] != '\0') {
        (void)snprintf(dest, LABEL_MAX, "Service %s", client_text(row, "service"));
        return;
    }
    (void)snprintf(dest, LABEL_MAX, "%s%s%s%s%s%s, a client of %s", client_text(row, "address"),
                   agent[0] != '\0' ? " (" : "", agent, agent[0] != '\0' ? ")" : "",
                   token[0] != '\0' ? " with token " : "", token, client_text(row, "node"));
}

/* Orders the rows by client, with deployed services first, and then by remedy and age. */
static int compare_rows(const void *first, const void *second)
{
    static const char *const KEYS[] = {"address", "agent", "token", "node", "remedy"};
    const json_t *a = *(json_t *const *)first;
    const json_t *b = *(json_t *const *)second;
    const bool is_service = client_text(a, "service")[0] != '\0';
    int order = (client_text(b, "service")[0] != '\0') - is_service;
    order = order != 0 ? order : strcmp(client_text(a, "service"), client_text(b, "service"));
    for (size_t i = is_service ? COUNT_OF(KEYS) - 1 : 0; i < COUNT_OF(KEYS) && order == 0; i++) {
        order = strcmp(client_text(a, KEYS[i]), client_text(b, KEYS[i]));
    }
    const uint64_t age = client_number(a, "age_s");
    const uint64_t other_age = client_number(b, "age_s");
    return order != 0 ? order : (age > other_age) - (age < other_age);
}

static json_t *sorted_rows(const json_t *rows)
{
    const size_t count = json_array_size(rows);
    json_t **order = mem_alloc_array(count + 1, sizeof(json_t *));
    json_t *sorted = json_array();
    for (size_t i = 0; i < count; i++) {
        order[i] = json_array_get(rows, i);
    }
    qsort(order, count, sizeof(json_t *), compare_rows);
    for (size_t i = 0; i < count; i++) {
        (void)json_array_append(sorted, order[i]);
    }
    mem_free(order);
    return sorted;
}

/* Returns {"clients", "incomplete"}, which the caller owns. */
static json_t *collect_report(const struct client *client, const json_t *status)
{
    const json_t *members = json_object_get(status, "members");
    json_t *responses = cli_ask_members(client, members, DENIALS_PATH);
    json_t *rows = json_array();
    json_t *gaps = json_array();
    for (size_t i = 0; i < json_array_size(members); i++) {
        const char *node = client_text(json_array_get(members, i), "name");
        const json_t *response = json_array_get(responses, i);
        const json_t *clients = json_object_get(response, "clients");
        for (size_t k = 0; k < json_array_size(clients); k++) {
            json_t *row = json_array_get(clients, k);
            (void)json_object_set_new(row, "node", json_string(node));
            (void)json_array_append(rows, row);
        }
        (void)json_array_append_new(gaps, describe_gap(node, response));
    }
    json_t *report = json_pack("{soso}", "clients", sorted_rows(rows), "incomplete", gaps);
    json_decref(rows);
    json_decref(responses);
    return report;
}

/* ---- printing -------------------------------------------------------------------------------- */

__attribute__((format(printf, 2, 3))) static void print_line(FILE *to, const char *format, ...)
{
    char line[2048];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    text_hide_controls((uint8_t *)line, strlen(line)); /* clients have chosen parts of it */
    (void)fprintf(to, "%s\n", line);
}

static void print_clients(FILE *to, const json_t *rows)
{
    char previous_label[LABEL_MAX] = "";
    const char *previous_remedy = "";
    JSON_IN_FOREACH (row, rows) {
        char label[LABEL_MAX];
        char age[TEXT_DURATION_MAX];
        format_label(row, label);
        if (strcmp(label, previous_label) != 0) {
            print_line(to, "  %s", label);
        } else if (strcmp(client_text(row, "remedy"), previous_remedy) == 0) {
            continue;
        }
        print_line(to, "    %s: %s, %s ago%s", client_text(row, "protocol"),
                   client_text(row, "request"), format_age(client_number(row, "age_s"), age),
                   json_member_is_true(row, "connected") ? ", still connected" : "");
        print_line(to, "      %s", client_text(row, "remedy"));
        memcpy(previous_label, label, sizeof(label));
        previous_remedy = client_text(row, "remedy");
    }
}

static void print_report(FILE *to, const json_t *report)
{
    const json_t *rows = json_object_get(report, "clients");
    print_line(to, "%s",
               json_array_size(rows) > 0 ? "These clients would be locked out:"
                                         : "No known client would be locked out.");
    print_clients(to, rows);
    JSON_IN_FOREACH (gap, json_object_get(report, "incomplete")) {
        print_line(to, "The list is incomplete. %s.", client_text(gap, "text"));
    }
    print_line(to, "The flotilla command needs a token too, also in scripts.");
}

/* ---- commands -------------------------------------------------------------------------------- */

int cli_lockout_list(const struct cli_work *work)
{
    json_t *status = NULL;
    struct http_reply reply;
    /* A missing permission is an error, and not a gap in the list. */
    CLIENT_TRY(client_ask(&work->client, HTTP1_METHOD_GET, BYTES_LITERAL(DENIALS_PATH),
                          bytes_of(NULL, 0), &reply));
    int code = reply.status == 403 ? client_refused(&work->client, &reply) : CLIENT_OK;
    http_reply_done(&reply);
    CLIENT_TRY(code);
    CLIENT_TRY(client_json(&work->client, BYTES_LITERAL(STATUS_PATH), &status));
    json_t *report = collect_report(&work->client, status);
    if (work->options.json) {
        code = client_print_json(&work->client, report);
    } else {
        print_report(stdout, report);
    }
    json_decref(report);
    json_decref(status);
    return code;
}

/* Returns the response, or NULL after any failure, which the command's own request then reports. */
static json_t *try_get(const struct client *client, const char *target)
{
    struct http_reply reply;
    struct err_note note = {{0}};
    json_t *json = NULL;
    if (client_try(client, HTTP1_METHOD_GET, bytes_of_str(target), bytes_of(NULL, 0), &reply,
                   &note) != ERR_OK) {
        return NULL;
    }
    const bool is_valid =
        reply.status == 200 && client_parse(buf_bytes(&reply.body), &json) == ERR_OK;
    http_reply_done(&reply);
    return is_valid ? json : NULL;
}

/* True if the command will change the default policy to deny. */
static bool will_lock_out(const struct client *client, const json_t *status, bool is_for_init)
{
    const bool is_on = json_member_is_true(status, "asks_for_tokens");
    if (status == NULL || is_for_init) {
        return status != NULL && !is_on;
    }
    json_t *state = is_on ? try_get(client, "/v1/flotilla/access") : NULL;
    const bool allows = strcmp(client_text(state, "default"), "allow") == 0;
    json_decref(state);
    return allows;
}

int cli_lockout_confirm(const struct cli_work *work, bool is_for_init, const char *question)
{
    json_t *status = try_get(&work->client, STATUS_PATH);
    if (json_member_is_true(status, "starting")) {
        json_decref(status);
        CLIENT_TRY(client_started_status(&work->client, &status));
    }
    json_t *report = will_lock_out(&work->client, status, is_for_init)
                         ? collect_report(&work->client, status)
                         : NULL;
    int code = CLIENT_OK;
    if (json_array_size(json_object_get(report, "clients")) > 0 ||
        json_array_size(json_object_get(report, "incomplete")) > 0) {
        print_report(stderr, report);
        code = cli_confirm(work, "%s", question);
    }
    json_decref(report);
    json_decref(status);
    return code;
}
