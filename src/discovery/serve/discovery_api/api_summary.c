/* Implements the API endpoint that returns a few counts per service, for listing many services.
 *
 *   GET summary?search=TEXT&state=failing,degraded&offset=0&limit=100
 *       {"totals", "matching", "offset", "services": [..]}, failing services first */
#include "clk/clk_now.h"
#include "discovery_api/discovery_api.h"
#include "service_summary/service_summary.h"
#include "text/text.h"

enum {
    SUMMARY_ROWS_DEFAULT = 100,
    SUMMARY_ROWS_MAX = 500
};

static const char *const SUMMARY_STATES[SERVICE_SUMMARY_STATES] = {
    [SERVICE_SUMMARY_FAILING] = "failing",
    [SERVICE_SUMMARY_DEGRADED] = "degraded",
    [SERVICE_SUMMARY_PASSING] = "passing"};

struct summary_response {
    struct service_summary_query query;
    struct service_summary_page page;
    struct service_summary_row *rows;
    struct json_out out;
};

/* ---- parsing the request --------------------------------------------------------------------- */

/* Parses the `state` parameter into a bit mask; the default is all states. Returns 0 if a state
 * name is unknown. */
static unsigned parse_state_filter(const struct web_ask *request)
{
    struct bytes list;
    struct bytes name;
    unsigned states = 0;
    if (!web_param(request, "state", &list) || list.len == 0) {
        return (1u << SERVICE_SUMMARY_STATES) - 1;
    }
    while (text_next_item(&list, &name)) {
        unsigned i = 0;
        while (i < SERVICE_SUMMARY_STATES && !bytes_eq_str(name, SUMMARY_STATES[i])) {
            i++;
        }
        if (i == SERVICE_SUMMARY_STATES) {
            return 0;
        }
        states |= 1u << i;
    }
    return states;
}

static bool may_see_service(const void *context, struct bytes key)
{
    return context != NULL && access_may(context, ACCESS_SERVICE, ACCESS_READ, key);
}

/* Parses the query parameters into `wanted`. Returns NULL on success, or an error message. */
static const char *parse_summary_query(const struct web_ask *request,
                                       struct service_summary_query *wanted)
{
    struct bytes text;
    uint64_t limit = SUMMARY_ROWS_DEFAULT;
    if (web_param(request, "offset", &text) && text_parse_u64(text, &wanted->offset) != ERR_OK) {
        return "offset must be a whole number";
    }
    if (web_param(request, "limit", &text) &&
        (text_parse_u64(text, &limit) != ERR_OK || limit > SUMMARY_ROWS_MAX)) {
        return "limit must be a whole number up to 500; use offset for further pages";
    }
    wanted->limit = (size_t)limit;
    wanted->states = parse_state_filter(request);
    (void)web_param(request, "search", &wanted->search);
    if (!web_allows_whole_prefix(request, ACCESS_SERVICE, ACCESS_READ, bytes_of(NULL, 0))) {
        wanted->may_include = may_see_service;
        wanted->context = web_caller(request->http);
    }
    return wanted->states == 0
               ? "state must be a comma-separated list of failing, degraded and passing"
               : NULL;
}

/* ---- the response ---------------------------------------------------------------------------- */

static void write_status_counts(struct json_out *out, uint64_t passing, uint64_t warning,
                                uint64_t critical)
{
    json_out_field_object(out, "instances");
    json_out_field_u64(out, "passing", passing);
    json_out_field_u64(out, "warning", warning);
    json_out_field_u64(out, "critical", critical);
    json_out_object_end(out);
}

static void write_summary_totals(struct json_out *out, const struct service_summary_page *page)
{
    uint64_t all = 0;
    json_out_field_object(out, "totals");
    for (size_t i = 0; i < SERVICE_SUMMARY_STATES; i++) {
        json_out_field_u64(out, SUMMARY_STATES[i], page->services[i]);
        all += page->services[i];
    }
    json_out_field_u64(out, "services", all);
    write_status_counts(out, page->instances[REGISTRY_PASSING], page->instances[REGISTRY_WARNING],
                        page->instances[REGISTRY_CRITICAL]);
    json_out_object_end(out);
}

static void write_summary_row(struct json_out *out, const struct service_summary_row *row,
                              struct bytes name)
{
    const struct service_summary_counts *counts = &row->counts;
    char since[25];
    json_out_object(out);
    json_out_field_bytes(out, "name", name);
    json_out_field_str(out, "state", SUMMARY_STATES[row->state]);
    json_out_key(out, "since");
    if (row->since_ms == 0) {
        json_out_null(out);
    } else {
        text_utc(clk_meta_date(row->since_ms), since);
        json_out_str(out, since);
    }
    write_status_counts(out, counts->status[REGISTRY_PASSING], counts->status[REGISTRY_WARNING],
                        counts->status[REGISTRY_CRITICAL]);
    json_out_field_array(out, "protocols");
    for (int i = REGISTRY_ORIGIN_CONSUL; i <= REGISTRY_ORIGIN_LAST; i++) {
        if (counts->origin[i] > 0) {
            json_out_str(out, registry_origin_name((enum registry_origin)i));
        }
    }
    json_out_array_end(out);
    json_out_field_str(out, "mode",
                       counts->available == 0             ? "CP"
                       : counts->available == counts->all ? "AP"
                                                          : "mixed");
    json_out_object_end(out);
}

/* Writes the summary response. Each service name gets its original spelling from the catalog,
 * unless the service has just been removed. */
static enum err write_summary(void *context, struct table_txn *txn)
{
    struct summary_response *summary = context;
    struct json_out *out = &summary->out;
    json_out_object(out);
    write_summary_totals(out, &summary->page);
    json_out_field_u64(out, "matching", summary->page.matching);
    json_out_field_u64(out, "offset", summary->query.offset);
    json_out_field_array(out, "services");
    for (size_t i = 0; i < summary->page.count; i++) {
        const struct service_summary_row *row = &summary->rows[i];
        struct registry_service service = {.name = bytes_of(row->key, row->key_len)};
        enum err err = registry_service_get(txn, service.name, &service);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        write_summary_row(out, row, service.name);
    }
    json_out_array_end(out);
    json_out_object_end(out);
    return ERR_OK;
}

void api_get_service_summary(const struct web_ask *request)
{
    struct web *web = request->frontend->web;
    struct summary_response summary = {.rows = NULL};
    const char *fault = parse_summary_query(request, &summary.query);
    if (fault != NULL) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "%s", fault);
        return;
    }
    summary.rows = mem_alloc_array(summary.query.limit + 1, sizeof(*summary.rows));
    summary.page = service_summary_read(web->api->summary(web->node), &summary.query, summary.rows);
    web_json_begin(request, &summary.out);
    enum err err = node_peek(web->edge, CATALOG_GROUP, write_summary, &summary);
    mem_free(summary.rows);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, NULL);
    } else {
        web_answer_json(request, &summary.out, NULL, 0);
    }
}
