/* Defines the routes of the Loki, OTLP, Zipkin and Prometheus APIs, their constant responses, and
 * the error format of each API. */
#include "loki/loki_summary_priv.h"
#include "loop/inflow.h"
#include "otlp/otlp.h"
#include "remote_write/remote_write.h"
#include "web_handlers/web_metrics.h"

/* Grafana enables features based on these version numbers. */
#define LOKI_BUILD                                                                                 \
    "{\"version\":\"3.0.0\",\"revision\":\"flotilla\",\"branch\":\"\",\"buildUser\":\"\","         \
    "\"buildDate\":\"\",\"goVersion\":\"\"}"
#define PROMETHEUS_BUILD                                                                           \
    "{\"version\":\"2.45.0\",\"revision\":\"flotilla\",\"branch\":\"\",\"buildUser\":\"\","        \
    "\"buildDate\":\"\",\"goVersion\":\"\"}"
/* Logs Drilldown hides the features that are not enabled here. */
#define DRILLDOWN_LIMITS                                                                           \
    "{\"version\":\"3.0.0\",\"pattern_ingester_enabled\":true,\"limits\":{\"volume_enabled\":"     \
    "true,\"max_entries_limit_per_query\":50000}}"
#define SUCCESS(data) "{\"status\":\"success\",\"data\":" data "}"

static void answer_loki_ready(const struct web_ask *ask)
{
    web_answer_text(ask, 200, "text/plain; charset=utf-8", "ready\n");
}

static void answer_loki_build(const struct web_ask *ask)
{
    web_answer_text(ask, 200, "application/json", LOKI_BUILD);
}

static void answer_drilldown_limits(const struct web_ask *ask)
{
    web_answer_text(ask, 200, "application/json", DRILLDOWN_LIMITS);
}

static void answer_prometheus_build(const struct web_ask *ask)
{
    web_answer_text(ask, 200, "application/json", SUCCESS(PROMETHEUS_BUILD));
}

static void answer_no_metadata(const struct web_ask *ask)
{
    web_answer_text(ask, 200, "application/json", SUCCESS("{}"));
}

static void answer_no_exemplars(const struct web_ask *ask)
{
    web_answer_text(ask, 200, "application/json", SUCCESS("[]"));
}

/* A sender of remote write 2.0 names its message in the Content-Type, and expects 415 from a
 * receiver that supports only version 1.0. */
static void take_remote_write(const struct web_ask *ask)
{
    const struct bytes type = http_request_header(ask->http, BYTES_LITERAL("Content-Type"));
    const struct bytes newer = BYTES_LITERAL("io.prometheus.write.");
    if (type.len > 0 && memmem(type.data, type.len, newer.data, newer.len) != NULL) {
        web_refuse_status(ask->frontend, ask->http, 415, "unknown_encoding",
                          PROMWRITE_ONLY_VERSION_1);
    } else {
        loki_push(ask);
    }
}

static void take_otlp_logs(const struct web_ask *ask)
{
    loki_push_otlp(ask, OTLP_LOGS);
}

static void take_otlp_metrics(const struct web_ask *ask)
{
    loki_push_otlp(ask, OTLP_METRICS);
}

static void take_otlp_traces(const struct web_ask *ask)
{
    loki_push_otlp(ask, OTLP_TRACES);
}

/* clang-format off */
#define TAKES(path, handle) {path, WEB_POST, ACCESS_LOGS_INTAKE, WEB_WRITES, handle}
#define READS(path, handle) {path, WEB_GET | WEB_POST, ACCESS_LOGS, WEB_READS, handle}
#define PROMETHEUS_AT(root)                                                                        \
    {root "/write", WEB_POST, ACCESS_LOGS_INTAKE, WEB_WRITES, take_remote_write},                  \
    READS(root "/query", loki_query),                                                              \
    READS(root "/query_range", loki_query_range),                                                  \
    READS(root "/labels", loki_labels),                                                            \
    READS(root "/label/*", loki_label_values),                                                     \
    READS(root "/series", loki_series),                                                            \
    READS(root "/metadata", answer_no_metadata),                                                   \
    READS(root "/query_exemplars", answer_no_exemplars),                                           \
    {root "/status/buildinfo", WEB_GET, ACCESS_LOGS, WEB_OPEN, answer_prometheus_build}

static const struct web_route LOKI_ROUTES[] = {
    {"/loki/api/v1/push", WEB_POST, ACCESS_LOGS_INTAKE, WEB_WRITES, loki_push},
    READS("/loki/api/v1/query", loki_query),
    READS("/loki/api/v1/query_range", loki_query_range),
    READS("/loki/api/v1/labels", loki_labels),
    READS("/loki/api/v1/label", loki_labels),
    READS("/loki/api/v1/label/*", loki_label_values),
    READS("/loki/api/v1/series", loki_series),
    READS("/loki/api/v1/index/stats", loki_index_stats),
    READS("/loki/api/v1/patterns", loki_patterns),
    READS("/loki/api/v1/index/volume", loki_volume),
    READS("/loki/api/v1/index/volume_range", loki_volume_range),
    READS("/loki/api/v1/detected_labels", loki_detected_labels),
    READS("/loki/api/v1/detected_fields", loki_detected_fields),
    READS("/loki/api/v1/detected_field/*", loki_detected_values),
    READS("/loki/api/v1/drilldown-limits", answer_drilldown_limits),
    {"/loki/api/v1/tail", WEB_GET, ACCESS_LOGS, WEB_READS, loki_tail},
    {"/loki/api/v1/delete", WEB_GET | WEB_POST | WEB_PUT | WEB_DELETE, ACCESS_LOGS, WEB_WRITES,
     loki_delete},
    {"/loki/api/v1/status/buildinfo", WEB_GET, ACCESS_LOGS, WEB_OPEN, answer_loki_build},
    {"/ready", WEB_GET, ACCESS_LOGS, WEB_OPEN, answer_loki_ready},
    {"/metrics", WEB_GET, ACCESS_AGENT, WEB_READS, web_answer_numbers},
};
static const struct web_route OTLP_ROUTES[] = {
    TAKES("/otlp/v1/logs", take_otlp_logs),
    TAKES("/v1/logs", take_otlp_logs),
    TAKES(LOKI_GRPC_PREFIX "logs.v1.LogsService/Export", take_otlp_logs),
    TAKES("/otlp/v1/metrics", take_otlp_metrics),
    TAKES("/v1/metrics", take_otlp_metrics),
    TAKES(LOKI_GRPC_PREFIX "metrics.v1.MetricsService/Export", take_otlp_metrics),
    TAKES("/otlp/v1/traces", take_otlp_traces),
    TAKES("/v1/traces", take_otlp_traces),
    TAKES(LOKI_GRPC_PREFIX "trace.v1.TraceService/Export", take_otlp_traces),
};
static const struct web_route ZIPKIN_ROUTES[] = {
    TAKES("/zipkin/api/v2/spans", loki_push),
    TAKES("/api/v2/spans", loki_push),
};
static const struct web_route PROMETHEUS_ROUTES[] = {
    PROMETHEUS_AT("/api/v1"),
    PROMETHEUS_AT("/prometheus/api/v1"),
};

/* clang-format on */

/* Returns whether the request is a POST with a large body or a body of unknown length. The HTTP
 * server receives small pushes completely before it passes them on, so unfinished small pushes use
 * none of the memory budget for pushes. */
static bool is_large_post(const struct http_request *request)
{
    return request->method == HTTP1_METHOD_POST &&
           (request->head->framing != HTTP1_FRAMING_LENGTH ||
            request->head->content_length > INFLOW_SMALL_BYTES);
}

static bool is_large_loki_push(const struct http_request *request)
{
    return is_large_post(request) && bytes_eq_str(request->path, "/loki/api/v1/push");
}

static bool is_large_remote_write(const struct http_request *request)
{
    return is_large_post(request) && (bytes_eq_str(request->path, "/api/v1/write") ||
                                      bytes_eq_str(request->path, "/prometheus/api/v1/write"));
}

static const char *word_as_loki(struct http_request *request, uint16_t status, const char *text)
{
    (void)status;
    CHECK_OK(buf_printf(request->out, "%s\n", text));
    return "text/plain; charset=utf-8";
}

static const char *word_as_otlp(struct http_request *request, uint16_t status, const char *text)
{
    if (request->is_grpc) {
        return word_as_loki(request, status, text);
    }
    bool is_json = loki_is_json(request);
    CHECK_OK(otlp_write_status(is_json ? OTLP_JSON : OTLP_PROTOBUF, status, text, request->out));
    return is_json ? "application/json" : "application/x-protobuf";
}

static const char *word_as_prometheus(struct http_request *request, uint16_t status,
                                      const char *text)
{
    bool passes = status == 429 || status >= 500;
    struct json_out out;
    json_out_init(&out, request->out, false);
    json_out_object(&out);
    json_out_field_str(&out, "status", "error");
    json_out_field_str(&out, "errorType",
                       status == 404 ? "not_found" : (passes ? "unavailable" : "bad_data"));
    json_out_field_str(&out, "error", text);
    json_out_object_end(&out);
    CHECK(out.err == ERR_OK);
    return "application/json";
}

#define ROUTES(rows) .routes = (rows), .route_count = COUNT_OF(rows)

struct web_frontend loki_routes(enum loki_api api)
{
    static const struct web_frontend FRONTENDS[LOKI_APIS] = {
        [LOKI_API_LOKI] = {ROUTES(LOKI_ROUTES), .errors = WEB_ERRORS_JSON,
                           .wants_pieces = is_large_loki_push, .word_refusal = word_as_loki},
        [LOKI_API_OTLP] = {ROUTES(OTLP_ROUTES), .errors = WEB_ERRORS_JSON,
                           .wants_pieces = is_large_post, .word_refusal = word_as_otlp},
        [LOKI_API_ZIPKIN] = {ROUTES(ZIPKIN_ROUTES), .errors = WEB_ERRORS_JSON,
                             .wants_pieces = is_large_post, .word_refusal = word_as_loki},
        [LOKI_API_PROMETHEUS] = {ROUTES(PROMETHEUS_ROUTES), .errors = WEB_ERRORS_JSON,
                                 .wants_pieces = is_large_remote_write,
                                 .word_refusal = word_as_prometheus},
    };
    return FRONTENDS[api];
}
