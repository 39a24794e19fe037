/* Defines the routes that read traces and the service map, in Flotilla's own API and in Jaeger's
 * query API, and parses their parameters. docs/reference/traces-api.md describes both. */
#include "loki/loki_traces_priv.h"
#include "text/text.h"
#include "json/json_scan.h"

#define MINUTE   (60 * LOKI_SECOND)
#define HOUR     (60 * MINUTE)
#define TIME_MAX (INT64_C(1) << 62)
/* Jaeger's default for searches is two days, and for dependencies one day. */
#define DAY (24 * HOUR)

enum {
    FOUND_USUAL = 20,
    JAEGER_FOUND_USUAL = 100
};

static uint64_t duration_param_us(struct loki_params *params, const char *name)
{
    const struct bytes text = loki_param(params, name);
    double seconds = 0;
    if (text.len > 0 &&
        (!logql_read_number(text, LOGQL_DURATION, &seconds) || !(seconds >= 0 && seconds < 1e9))) {
        loki_params_fail(params, "%s: \"%.*s\" is not a duration such as 100us, 500ms or 1.5s",
                         name, BYTES_PRINT(text_truncate(text, 60)));
        return 0;
    }
    return (uint64_t)(seconds * 1e6 + 0.5);
}

static void add_trace_tag(struct loki_params *params, struct trace_request *request,
                          struct bytes name, struct bytes value)
{
    if (bytes_eq_str(name, "error") && bytes_eq_str(value, "true")) {
        request->only_errors = true;
    } else if (request->tag_count == TRACE_TAGS_MAX) {
        loki_params_fail(params, "a search can have at most %d tags", TRACE_TAGS_MAX);
    } else {
        request->tags[request->tag_count++] = (struct label){name, value};
    }
}

/* Reads all parameters tag=NAME`separator`VALUE. */
static void read_tag_params(struct loki_params *params, char separator,
                            struct trace_request *request)
{
    struct bytes tags[TRACE_TAGS_MAX];
    const size_t count = loki_param_all(params, "tag", tags, 0, COUNT_OF(tags));
    for (size_t i = 0; i < count; i++) {
        const size_t at = bytes_find(tags[i], (uint8_t)separator);
        if (at == 0 || at == tags[i].len) {
            loki_params_fail(params, "tag: \"%.*s\" does not have the form NAME%cVALUE",
                             BYTES_PRINT(text_truncate(tags[i], 60)), separator);
        } else {
            add_trace_tag(params, request, bytes_of(tags[i].data, at), bytes_from(tags[i], at + 1));
        }
    }
}

/* The whole retention period is searched, whatever range the client suggests. */
static void read_trace_by_id(const struct web_ask *ask, bool as_jaeger)
{
    struct loki_params params = loki_params_of(ask);
    struct trace_request request = {.goal = TRACE_BY_ID, .as_jaeger = as_jaeger, .end = TIME_MAX};
    if (!trace_id_parse(ask->rest, request.id)) {
        loki_params_fail(&params,
                         "\"%.*s\" is not a trace ID: expected up to 32 hexadecimal digits",
                         BYTES_PRINT(text_truncate(ask->rest, 60)));
    }
    loki_read_traces(ask, &params, &request);
}

/* ---- Flotilla's API -------------------------------------------------------------------------- */

static struct trace_request request_with_range(struct loki_params *params, enum trace_goal goal,
                                               int64_t usual_since)
{
    const int64_t since = loki_param_span(params, "since", usual_since);
    const int64_t end = loki_param_time(params, "until", params->now);
    if (since == 0 || end == 0) {
        loki_params_fail(params, "the time range is empty: check since and until");
    }
    return (struct trace_request){.goal = goal,
                                  .start = end > since ? end - since : 0,
                                  .end = end,
                                  .service = loki_param(params, "service")};
}

static void get_trace(const struct web_ask *ask)
{
    read_trace_by_id(ask, false);
}

static void search_traces(const struct web_ask *ask)
{
    struct loki_params params = loki_params_of(ask);
    struct trace_request request = request_with_range(&params, TRACE_SEARCH, HOUR);
    request.operation = loki_param(&params, "operation");
    request.only_errors = web_flag(ask, "errors");
    request.min_duration_us = duration_param_us(&params, "min_duration");
    request.max_duration_us = duration_param_us(&params, "max_duration");
    request.limit = loki_param_count(&params, "limit", FOUND_USUAL, TRACE_FOUND_MAX);
    read_tag_params(&params, '=', &request);
    loki_read_traces(ask, &params, &request);
}

static void get_service_map(const struct web_ask *ask)
{
    struct loki_params params = loki_params_of(ask);
    const struct trace_request request = request_with_range(&params, TRACE_MAP, 5 * MINUTE);
    loki_read_traces(ask, &params, &request);
}

/* ---- Jaeger's API ---------------------------------------------------------------------------- */

/* Returns a parameter that is a whole number of `unit` ns, in ns. */
static int64_t jaeger_param(struct loki_params *params, const char *name, int64_t unit,
                            int64_t usual)
{
    const struct bytes text = loki_param(params, name);
    uint64_t number = 0;
    if (text.len == 0) {
        return usual;
    }
    if (text_parse_u64(text, &number) != ERR_OK) {
        loki_params_fail(params, "%s: \"%.*s\" is not a whole number", name,
                         BYTES_PRINT(text_truncate(text, 60)));
    }
    return (int64_t)min_u64(number, (uint64_t)(TIME_MAX / unit - 1)) * unit;
}

static void read_jaeger_tags(struct loki_params *params, struct trace_request *request)
{
    const struct bytes text = loki_param(params, "tags");
    if (text.len == 0) {
        return;
    }
    uint8_t *room = arena_alloc(params->request->arena, text.len);
    struct json_scan scan = json_scan_of(room != NULL ? text : BYTES_LITERAL(""), room);
    struct bytes name;
    json_scan_object(&scan);
    while (json_scan_key(&scan, &name)) {
        add_trace_tag(params, request, name, json_scan_text(&scan));
    }
    if (!json_scan_end(&scan)) {
        loki_params_fail(params, "tags: expected a JSON object such as {\"error\":\"true\"}");
    }
}

static void get_jaeger_trace(const struct web_ask *ask)
{
    read_trace_by_id(ask, true);
}

static void search_jaeger_traces(const struct web_ask *ask)
{
    struct loki_params params = loki_params_of(ask);
    const int64_t limit = jaeger_param(&params, "limit", 1, 0);
    struct trace_request request = {
        .goal = TRACE_SEARCH,
        .as_jaeger = true,
        .limit =
            limit > 0 ? (uint32_t)min_u64((uint64_t)limit, TRACE_FOUND_MAX) : JAEGER_FOUND_USUAL};
    request.start = jaeger_param(&params, "start", 1000, params.now - 2 * DAY);
    request.end = jaeger_param(&params, "end", 1000, params.now) + 1000;
    request.service = loki_param(&params, "service");
    request.operation = loki_param(&params, "operation");
    request.min_duration_us = duration_param_us(&params, "minDuration");
    request.max_duration_us = duration_param_us(&params, "maxDuration");
    read_tag_params(&params, ':', &request);
    read_jaeger_tags(&params, &request);
    if (request.service.len == 0) {
        loki_params_fail(&params, "parameter 'service' is required");
    } else if (request.start < 0 || request.start >= request.end) {
        loki_params_fail(&params, "end is before start");
    }
    loki_read_traces(ask, &params, &request);
}

static void list_jaeger_services(const struct web_ask *ask)
{
    struct loki_params params = loki_params_of(ask);
    const struct trace_request request = {
        .goal = TRACE_SERVICES, .as_jaeger = true, .end = TIME_MAX};
    loki_read_traces(ask, &params, &request);
}

static void list_jaeger_operations(const struct web_ask *ask)
{
    const struct bytes suffix = BYTES_LITERAL("/operations");
    const size_t len = ask->rest.len > suffix.len ? ask->rest.len - suffix.len : 0;
    if (len == 0 || !bytes_eq(bytes_from(ask->rest, len), suffix)) {
        web_refuse_path(ask->frontend, ask->http);
        return;
    }
    struct loki_params params = loki_params_of(ask);
    const struct trace_request request = {.goal = TRACE_OPERATIONS,
                                          .as_jaeger = true,
                                          .end = TIME_MAX,
                                          .service = bytes_of(ask->rest.data, len)};
    loki_read_traces(ask, &params, &request);
}

static void list_jaeger_dependencies(const struct web_ask *ask)
{
    const int64_t ms = LOKI_SECOND / 1000;
    struct loki_params params = loki_params_of(ask);
    const int64_t end = jaeger_param(&params, "endTs", ms, params.now) + ms;
    const int64_t lookback = jaeger_param(&params, "lookback", ms, DAY) + ms;
    const struct trace_request request = {.goal = TRACE_MAP,
                                          .as_jaeger = true,
                                          .start = end > lookback ? end - lookback : 0,
                                          .end = end,
                                          .service = loki_param(&params, "service")};
    loki_read_traces(ask, &params, &request);
}

static const char *word_as_jaeger(struct http_request *request, uint16_t status, const char *text)
{
    struct json_out out;
    json_out_init(&out, request->out, false);
    json_out_object(&out);
    json_out_field_raw(&out, "data", BYTES_LITERAL("null"));
    json_out_field_u64(&out, "total", 0);
    json_out_field_u64(&out, "limit", 0);
    json_out_field_u64(&out, "offset", 0);
    json_out_field_array(&out, "errors");
    json_out_object(&out);
    json_out_field_u64(&out, "code", status);
    json_out_field_str(&out, "msg", text);
    json_out_object_end(&out);
    json_out_array_end(&out);
    json_out_object_end(&out);
    CHECK(out.err == ERR_OK);
    return "application/json";
}

static const struct web_route TRACE_ROUTES[] = {
    {"/v1/flotilla/traces", WEB_GET, ACCESS_LOGS, WEB_READS, search_traces},
    {"/v1/flotilla/traces/*", WEB_GET, ACCESS_LOGS, WEB_READS, get_trace},
    {"/v1/flotilla/service-map", WEB_GET, ACCESS_LOGS, WEB_READS, get_service_map},
};

static const struct web_route JAEGER_ROUTES[] = {
    {"/jaeger/api/services", WEB_GET, ACCESS_LOGS, WEB_READS, list_jaeger_services},
    {"/jaeger/api/services/*", WEB_GET, ACCESS_LOGS, WEB_READS, list_jaeger_operations},
    {"/jaeger/api/traces", WEB_GET, ACCESS_LOGS, WEB_READS, search_jaeger_traces},
    {"/jaeger/api/traces/*", WEB_GET, ACCESS_LOGS, WEB_READS, get_jaeger_trace},
    {"/jaeger/api/dependencies", WEB_GET, ACCESS_LOGS, WEB_READS, list_jaeger_dependencies},
};

struct web_frontend loki_trace_routes(enum loki_api api)
{
    if (api == LOKI_API_JAEGER) {
        return (struct web_frontend){.errors = WEB_ERRORS_JSON,
                                     .routes = JAEGER_ROUTES,
                                     .route_count = COUNT_OF(JAEGER_ROUTES),
                                     .word_refusal = word_as_jaeger};
    }
    return (struct web_frontend){
        .errors = WEB_ERRORS_JSON, .routes = TRACE_ROUTES, .route_count = COUNT_OF(TRACE_ROUTES)};
}
