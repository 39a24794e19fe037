/* Defines the routes and the error format of OTLP over HTTP and gRPC. */
#include "otlp_api/otlp_api.h"

#include "telemetry_http/telemetry_http.h"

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

static const char *word_as_otlp(struct http_request *request, uint16_t status, const char *text)
{
    if (request->is_grpc) {
        return loki_word_as_text(request, status, text);
    }
    bool is_json = loki_is_json(request);
    CHECK_OK(otlp_write_status(is_json ? OTLP_JSON : OTLP_PROTOBUF, status, text, request->out));
    return is_json ? "application/json" : "application/x-protobuf";
}

/* clang-format off */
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
/* clang-format on */

const struct web_frontend OTLP_API = {ROUTES(OTLP_ROUTES), .errors = WEB_ERRORS_JSON,
                                      .wants_pieces = loki_is_large_post,
                                      .word_refusal = word_as_otlp};
