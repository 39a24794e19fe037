/* Defines the routes and the error format of OTLP over HTTP and gRPC. */
#include "otlp_api/otlp_api.h"

#include "telemetry_http/telemetry_http.h"

static void handle_otlp_logs(const struct web_ask *request)
{
    telemetry_handle_otlp_push(request, OTLP_LOGS);
}

static void handle_otlp_metrics(const struct web_ask *request)
{
    telemetry_handle_otlp_push(request, OTLP_METRICS);
}

static void handle_otlp_traces(const struct web_ask *request)
{
    telemetry_handle_otlp_push(request, OTLP_TRACES);
}

static const char *write_otlp_error(struct http_request *request, uint16_t status, const char *text)
{
    if (request->is_grpc) {
        return telemetry_write_text_error(request, status, text);
    }
    bool is_json = telemetry_is_json(request);
    CHECK_OK(otlp_write_status(is_json ? OTLP_JSON : OTLP_PROTOBUF, status, text, request->out));
    return is_json ? "application/json" : "application/x-protobuf";
}

/* clang-format off */
static const struct web_route OTLP_ROUTES[] = {
    PUSH_ROUTE("/otlp/v1/logs", handle_otlp_logs),
    PUSH_ROUTE("/v1/logs", handle_otlp_logs),
    PUSH_ROUTE(OTLP_GRPC_PREFIX "logs.v1.LogsService/Export", handle_otlp_logs),
    PUSH_ROUTE("/otlp/v1/metrics", handle_otlp_metrics),
    PUSH_ROUTE("/v1/metrics", handle_otlp_metrics),
    PUSH_ROUTE(OTLP_GRPC_PREFIX "metrics.v1.MetricsService/Export", handle_otlp_metrics),
    PUSH_ROUTE("/otlp/v1/traces", handle_otlp_traces),
    PUSH_ROUTE("/v1/traces", handle_otlp_traces),
    PUSH_ROUTE(OTLP_GRPC_PREFIX "trace.v1.TraceService/Export", handle_otlp_traces),
};
/* clang-format on */

const struct web_frontend OTLP_API = {ROUTES(OTLP_ROUTES), .errors = WEB_ERRORS_JSON,
                                      .wants_pieces = telemetry_is_large_post,
                                      .word_refusal = write_otlp_error};
