/* Implements the API endpoint that lists recent changes.
 *
 *   GET changes?since=10m   {"changes": [...]}, oldest first; `since` is an age, by default 10m
 *       &event=NAME         only this event
 *       &brief              without the starts and stops of deployed instances
 *
 * The response also has a "warning" if changes of the period may have been evicted.
 *
 * Each change is an event with its fields (log/events.h), as this node observed it. The changes
 * module records them. */
#include "app_api/app_api.h"
#include "changes/changes.h"
#include "loop/loop.h"
#include "text/text.h"
#include "web/web_access.h"

enum {
    SINCE_DEFAULT_MS = 10 * 60 * 1000
};

static bool caller_may_read(const void *request, enum access_resource resource, struct bytes name,
                            bool is_prefix)
{
    return is_prefix ? web_allows_whole_prefix(request, resource, ACCESS_READ, name)
                     : web_may(request, resource, ACCESS_READ, name);
}

void api_respond_changes(const struct web_ask *request, struct bytes service, uint64_t since_ms)
{
    struct bytes text;
    struct node *node = request->frontend->web->node;
    if (web_param(request, "since", &text) && text_read_time_ms(text, &since_ms) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "since must be a duration such as 10m");
        return;
    }
    clk_ms now = loop_wall_ms(node_edge_loop(request->frontend->web->edge));
    struct buf *out = request->http->out;
    buf_clear(out);
    struct buf changes;
    buf_init(&changes, (size_t)CHANGES_SLOTS * (CHANGES_ENTRY_BYTES + 2));
    struct changes_filter wanted = {.since_ms = since_ms < now ? now - since_ms : 0,
                                    .service = service,
                                    .is_brief = web_flag(request, "brief"),
                                    .may_read = caller_may_read,
                                    .reader = request};
    (void)web_param(request, "event", &wanted.event);
    bool has_evicted = false;
    enum err err = changes_read(node, &wanted, &changes, &has_evicted);
    if (err == ERR_OK) {
        err = buf_printf(out, "{\"changes\":[%.*s]", BYTES_PRINT(buf_bytes(&changes)));
    }
    if (err == ERR_OK && has_evicted) {
        err = buf_printf(out,
                         ",\"warning\":\"older changes of this period may be missing: a node keeps "
                         "at most %d changes and %d key writes\"",
                         CHANGES_ENTRIES, CHANGES_KEY_ENTRIES);
    }
    if (err == ERR_OK) {
        err = buf_printf(out, "}\n");
    }
    buf_done(&changes);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, NULL);
        return;
    }
    const struct http_answer answer = {
        .status = 200,
        .content_type = BYTES_LITERAL("application/json"),
        .body = buf_bytes(out),
    };
    http_respond(request->http, &answer);
}

void api_get_change_history(const struct web_ask *request)
{
    api_respond_changes(request, bytes_of(NULL, 0), SINCE_DEFAULT_MS);
}
