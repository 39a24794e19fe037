/* Defines the routes, the constant responses and the error format of the Prometheus HTTP API. */
#include "prometheus_api/prometheus_api.h"

#include "remote_write/remote_write.h"
#include "telemetry_http/telemetry_http.h"

/* Grafana enables features based on this version number. */
#define PROMETHEUS_BUILD                                                                           \
    "{\"version\":\"2.45.0\",\"revision\":\"flotilla\",\"branch\":\"\",\"buildUser\":\"\","        \
    "\"buildDate\":\"\",\"goVersion\":\"\"}"
#define SUCCESS(data) "{\"status\":\"success\",\"data\":" data "}"

static void respond_build_info(const struct web_ask *request)
{
    web_answer_text(request, 200, "application/json", SUCCESS(PROMETHEUS_BUILD));
}

static void respond_empty_metadata(const struct web_ask *request)
{
    web_answer_text(request, 200, "application/json", SUCCESS("{}"));
}

static void respond_empty_exemplars(const struct web_ask *request)
{
    web_answer_text(request, 200, "application/json", SUCCESS("[]"));
}

static enum err decode_remote_write(struct bytes body, bool is_json, int64_t now,
                                    struct batch_writer *to, struct err_note *note)
{
    (void)is_json;
    (void)now;
    return remote_write_decode(body, to, note);
}

/* A sender names its message in the Content-Type, and expects 415 for an unknown one. */
static void handle_remote_write(const struct web_ask *request)
{
    const struct bytes type = http_request_header(request->http, BYTES_LITERAL("Content-Type"));
    const struct bytes newer = BYTES_LITERAL("io.prometheus.write.");
    const struct bytes second = BYTES_LITERAL("io.prometheus.write.v2.Request");
    if (type.len > 0 && memmem(type.data, type.len, newer.data, newer.len) != NULL &&
        memmem(type.data, type.len, second.data, second.len) == NULL) {
        web_refuse_status(request->frontend, request->http, 415, "unknown_encoding",
                          "only remote write 1.0 and 2.0 are supported: set protobuf_message to "
                          "prometheus.WriteRequest");
    } else {
        telemetry_handle_push(request, decode_remote_write);
    }
}

static bool is_large_remote_write(const struct http_request *request)
{
    return telemetry_is_large_post(request) &&
           (bytes_eq_str(request->path, "/api/v1/write") ||
            bytes_eq_str(request->path, "/prometheus/api/v1/write"));
}

static const char *error_type_of(uint16_t status, const char *text)
{
    if (status == 503 && bytes_has_prefix(bytes_of_str(text), BYTES_LITERAL(SEARCH_TIMED_OUT))) {
        return "timeout";
    }
    return status == 404                   ? "not_found"
           : status == 422                 ? "execution"
           : status == 500                 ? "internal"
           : status == 429 || status > 500 ? "unavailable"
                                           : "bad_data";
}

static const char *write_prometheus_error(struct http_request *request, uint16_t status,
                                          const char *text)
{
    struct json_out out;
    json_out_init(&out, request->out, false);
    json_out_object(&out);
    json_out_field_str(&out, "status", "error");
    json_out_field_str(&out, "errorType", error_type_of(status, text));
    json_out_field_str(&out, "error", text);
    json_out_object_end(&out);
    CHECK(out.err == ERR_OK);
    return "application/json";
}

/* clang-format off */
#define PROMETHEUS_AT(root)                                                                        \
    {root "/write", WEB_POST, ACCESS_LOGS_INTAKE, WEB_WRITES, handle_remote_write},                  \
    PROJECT_QUERY_ROUTE(root "/query", telemetry_handle_query),                                    \
    PROJECT_QUERY_ROUTE(root "/query_range", telemetry_handle_query_range),                        \
    PROJECT_QUERY_ROUTE(root "/labels", telemetry_handle_labels),                                  \
    PROJECT_QUERY_ROUTE(root "/label/*", telemetry_handle_label_values),                           \
    PROJECT_QUERY_ROUTE(root "/series", telemetry_handle_series),                                  \
    PROJECT_QUERY_ROUTE(root "/metadata", respond_empty_metadata),                                 \
    PROJECT_QUERY_ROUTE(root "/query_exemplars", respond_empty_exemplars),                         \
    {root "/status/buildinfo", WEB_GET, ACCESS_LOGS, WEB_OPEN, respond_build_info}

static const struct web_route PROMETHEUS_ROUTES[] = {
    PROMETHEUS_AT("/api/v1"),
    PROMETHEUS_AT("/prometheus/api/v1"),
};
/* clang-format on */

const struct web_frontend PROMETHEUS_API = {
    ROUTES(PROMETHEUS_ROUTES), .errors = WEB_ERRORS_JSON, .wants_pieces = is_large_remote_write,
    .allows_long_queries = true, .word_refusal = write_prometheus_error};
