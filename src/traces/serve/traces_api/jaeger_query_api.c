/* Defines the routes and the error format of Jaeger's query API, and parses its parameters. */
#include "text/text.h"
#include "traces_api/traces_api.h"
#include "traces_api/traces_api_priv.h"
#include "json/json_scan.h"

/* Jaeger's default for searches is two days, and for dependencies one day. */
#define DAY (24 * HOUR)

enum {
    JAEGER_FOUND_DEFAULT = 100
};

/* Returns a parameter that is a whole number of `unit` ns, in ns. */
static int64_t read_jaeger_number_param(struct telemetry_param_parser *params, const char *name,
                                        int64_t unit, int64_t fallback)
{
    const struct bytes text = telemetry_param(params, name);
    uint64_t number = 0;
    if (text.len == 0) {
        return fallback;
    }
    if (text_parse_u64(text, &number) != ERR_OK) {
        telemetry_params_fail(params, "%s: \"%.*s\" is not a whole number", name,
                              BYTES_PRINT(text_truncate(text, 60)));
    }
    return (int64_t)min_u64(number, (uint64_t)(TIME_MAX / unit - 1)) * unit;
}

static void read_jaeger_tags(struct telemetry_param_parser *params, struct trace_request *request)
{
    const struct bytes text = telemetry_param(params, "tags");
    if (text.len == 0) {
        return;
    }
    uint8_t *scratch = arena_alloc(params->request->arena, text.len);
    struct json_scan scan = json_scan_of(scratch != NULL ? text : BYTES_LITERAL(""), scratch);
    struct bytes name;
    json_scan_object(&scan);
    while (json_scan_key(&scan, &name)) {
        traces_api_add_tag(params, request, name, json_scan_text(&scan));
    }
    if (!json_scan_end(&scan)) {
        telemetry_params_fail(params, "tags: expected a JSON object such as {\"error\":\"true\"}");
    }
}

static void get_jaeger_trace(const struct web_ask *request)
{
    traces_api_get_by_id(request, true);
}

/* Returns the values of the parameter "traceID" in the form of trace_request.ids. */
static struct bytes read_trace_ids(struct telemetry_param_parser *params)
{
    struct bytes texts[TRACE_FOUND_MAX];
    const size_t count = telemetry_param_all_values(params, "traceID", texts, 0, COUNT_OF(texts));
    char *ids = arena_alloc(params->request->arena, count * TRACE_ID_DIGITS + 1);
    if (ids == NULL) {
        telemetry_params_fail(params, "traceID: the request is too large; request fewer traces");
        return BYTES_LITERAL("");
    }
    for (size_t i = 0; i < count; i++) {
        if (!trace_id_parse(texts[i], ids + i * TRACE_ID_DIGITS)) {
            telemetry_params_fail(params, "traceID: \"%.*s\" is not up to 32 hexadecimal digits",
                                  BYTES_PRINT(text_truncate(texts[i], 60)));
        }
    }
    return bytes_of(ids, count * TRACE_ID_DIGITS);
}

static void search_jaeger_traces(const struct web_ask *web_request)
{
    struct telemetry_param_parser params = telemetry_params_of(web_request);
    const struct bytes ids = read_trace_ids(&params);
    if (ids.len > 0) {
        const struct trace_request by_ids = {.kind = TRACE_SEARCH,
                                             .as_jaeger = true,
                                             .end = TIME_MAX,
                                             .limit = TRACE_FOUND_MAX,
                                             .ids = ids};
        traces_api_start_lookup(web_request, &params, &by_ids);
        return;
    }
    const int64_t limit = read_jaeger_number_param(&params, "limit", 1, 0);
    struct trace_request request = {
        .kind = TRACE_SEARCH,
        .as_jaeger = true,
        .limit =
            limit > 0 ? (uint32_t)min_u64((uint64_t)limit, TRACE_FOUND_MAX) : JAEGER_FOUND_DEFAULT};
    request.start = read_jaeger_number_param(&params, "start", 1000, params.now - 2 * DAY);
    request.end = read_jaeger_number_param(&params, "end", 1000, params.now) + 1000;
    request.service = telemetry_param(&params, "service");
    request.operation = telemetry_param(&params, "operation");
    request.min_duration_us = traces_api_duration_param(&params, "minDuration");
    request.max_duration_us = traces_api_duration_param(&params, "maxDuration");
    traces_api_read_tags(&params, ':', &request);
    read_jaeger_tags(&params, &request);
    if (request.service.len == 0) {
        telemetry_params_fail(&params, "parameter 'service' is required");
    } else if (request.start < 0 || request.start >= request.end) {
        telemetry_params_fail(&params, "end is before start");
    }
    traces_api_start_lookup(web_request, &params, &request);
}

static void list_jaeger_services(const struct web_ask *web_request)
{
    struct telemetry_param_parser params = telemetry_params_of(web_request);
    const struct trace_request request = {
        .kind = TRACE_SERVICES, .as_jaeger = true, .end = TIME_MAX};
    traces_api_start_lookup(web_request, &params, &request);
}

static void list_jaeger_operations(const struct web_ask *web_request)
{
    const struct bytes suffix = BYTES_LITERAL("/operations");
    const size_t len = web_request->rest.len > suffix.len ? web_request->rest.len - suffix.len : 0;
    if (len == 0 || !bytes_eq(bytes_from(web_request->rest, len), suffix)) {
        web_refuse_path(web_request->frontend, web_request->http);
        return;
    }
    struct telemetry_param_parser params = telemetry_params_of(web_request);
    const struct trace_request request = {.kind = TRACE_OPERATIONS,
                                          .as_jaeger = true,
                                          .end = TIME_MAX,
                                          .service = bytes_of(web_request->rest.data, len)};
    traces_api_start_lookup(web_request, &params, &request);
}

static void list_jaeger_dependencies(const struct web_ask *web_request)
{
    const int64_t ms = TELEMETRY_SECOND / 1000;
    struct telemetry_param_parser params = telemetry_params_of(web_request);
    const int64_t end = read_jaeger_number_param(&params, "endTs", ms, params.now) + ms;
    const int64_t lookback = read_jaeger_number_param(&params, "lookback", ms, DAY) + ms;
    const struct trace_request request = {.kind = TRACE_MAP,
                                          .as_jaeger = true,
                                          .start = end > lookback ? end - lookback : 0,
                                          .end = end,
                                          .service = telemetry_param(&params, "service")};
    traces_api_start_lookup(web_request, &params, &request);
}

static const char *write_jaeger_error(struct http_request *request, uint16_t status,
                                      const char *text)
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

static const struct web_route JAEGER_ROUTES[] = {
    {"/jaeger/api/services", WEB_GET | WEB_BY_PROJECT, ACCESS_LOGS, WEB_READS,
     list_jaeger_services},
    {"/jaeger/api/services/*", WEB_GET | WEB_BY_PROJECT, ACCESS_LOGS, WEB_READS,
     list_jaeger_operations},
    {"/jaeger/api/traces", WEB_GET | WEB_BY_PROJECT, ACCESS_LOGS, WEB_READS, search_jaeger_traces},
    {"/jaeger/api/traces/*", WEB_GET | WEB_BY_PROJECT, ACCESS_LOGS, WEB_READS, get_jaeger_trace},
    {"/jaeger/api/dependencies", WEB_GET, ACCESS_LOGS, WEB_READS, list_jaeger_dependencies},
};

const struct web_frontend JAEGER_API = {ROUTES(JAEGER_ROUTES), .errors = WEB_ERRORS_JSON,
                                        .word_refusal = write_jaeger_error};
