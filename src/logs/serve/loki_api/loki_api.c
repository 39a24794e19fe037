/* Defines the routes and the constant responses of the Loki API. */
#include "loki_api/loki_api.h"

#include "loki_api/loki_api_priv.h"
#include "lokimsg/lokimsg.h"
#include "web_handlers/web_metrics.h"

/* Grafana enables features based on this version number. */
#define LOKI_BUILD                                                                                 \
    "{\"version\":\"3.0.0\",\"revision\":\"flotilla\",\"branch\":\"\",\"buildUser\":\"\","         \
    "\"buildDate\":\"\",\"goVersion\":\"\"}"
/* Logs Drilldown hides the features that are not enabled here. */
#define DRILLDOWN_LIMITS                                                                           \
    "{\"version\":\"3.0.0\",\"pattern_ingester_enabled\":true,\"limits\":{\"volume_enabled\":"     \
    "true,\"max_entries_limit_per_query\":50000}}"

static void respond_ready(const struct web_ask *request)
{
    web_answer_text(request, 200, "text/plain; charset=utf-8", "ready\n");
}

static void respond_build_info(const struct web_ask *request)
{
    web_answer_text(request, 200, "application/json", LOKI_BUILD);
}

static void respond_drilldown_limits(const struct web_ask *request)
{
    web_answer_text(request, 200, "application/json", DRILLDOWN_LIMITS);
}

static enum err decode_loki_push(struct bytes body, bool is_json, int64_t now,
                                 struct batch_writer *to, struct err_note *note)
{
    (void)now;
    return is_json ? lokimsg_read_json(body, to, note) : lokimsg_read_protobuf(body, to, note);
}

static void handle_loki_push(const struct web_ask *request)
{
    telemetry_handle_push(request, decode_loki_push);
}

/* clang-format off */
static const struct web_route LOKI_ROUTES[] = {
    {"/loki/api/v1/push", WEB_POST, ACCESS_LOGS_INTAKE, WEB_WRITES, handle_loki_push},
    PROJECT_QUERY_ROUTE("/loki/api/v1/query", telemetry_handle_query),
    PROJECT_QUERY_ROUTE("/loki/api/v1/query_range", telemetry_handle_query_range),
    PROJECT_QUERY_ROUTE("/loki/api/v1/labels", telemetry_handle_labels),
    PROJECT_QUERY_ROUTE("/loki/api/v1/label", telemetry_handle_labels),
    PROJECT_QUERY_ROUTE("/loki/api/v1/label/*", telemetry_handle_label_values),
    PROJECT_QUERY_ROUTE("/loki/api/v1/series", telemetry_handle_series),
    PROJECT_QUERY_ROUTE("/loki/api/v1/index/stats", loki_handle_index_stats),
    QUERY_ROUTE("/loki/api/v1/patterns", loki_handle_patterns),
    PROJECT_QUERY_ROUTE("/loki/api/v1/index/volume", loki_handle_volume),
    PROJECT_QUERY_ROUTE("/loki/api/v1/index/volume_range", loki_handle_volume_range),
    PROJECT_QUERY_ROUTE("/loki/api/v1/detected_labels", loki_handle_detected_labels),
    PROJECT_QUERY_ROUTE("/loki/api/v1/detected_fields", loki_handle_detected_fields),
    PROJECT_QUERY_ROUTE("/loki/api/v1/detected_field/*", loki_handle_detected_values),
    PROJECT_QUERY_ROUTE("/loki/api/v1/drilldown-limits", respond_drilldown_limits),
    {"/loki/api/v1/tail", WEB_GET | WEB_BY_PROJECT, ACCESS_LOGS, WEB_READS, loki_handle_tail},
    {"/loki/api/v1/delete", WEB_GET | WEB_POST | WEB_PUT | WEB_DELETE, ACCESS_LOGS, WEB_WRITES,
     loki_handle_deletion_requests},
    {"/loki/api/v1/status/buildinfo", WEB_GET, ACCESS_LOGS, WEB_OPEN, respond_build_info},
    {"/ready", WEB_GET | WEB_PUBLIC, ACCESS_LOGS, WEB_OPEN, respond_ready},
    {"/metrics", WEB_GET, ACCESS_AGENT, WEB_READS, web_serve_metrics},
};

/* clang-format on */

static bool is_large_loki_push(const struct http_request *request)
{
    return telemetry_is_large_post(request) && bytes_eq_str(request->path, "/loki/api/v1/push");
}

const struct web_frontend LOKI_API = {
    ROUTES(LOKI_ROUTES), .errors = WEB_ERRORS_JSON, .wants_pieces = is_large_loki_push,
    .allows_long_queries = true, .word_refusal = telemetry_write_text_error};
