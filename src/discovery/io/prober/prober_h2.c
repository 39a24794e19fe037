/* Implements the gRPC health check and the HTTP/2 PING check of the prober. They differ from an
 * HTTP check in their request and in how they judge the response.
 *
 * Sources: RFC 9113 (section 6.7: PING; section 3.3: prior knowledge, without upgrade); "gRPC over
 * HTTP2" and "GRPC Health Checking Protocol" of the gRPC project. The server responds to POST
 * /grpc.health.v1.Health/Check with status 200 and the trailer grpc-status: 0. The grpc module
 * encodes the request and decodes the response. */
#include "bytes/buf_local.h"
#include "grpc/grpc_health.h"
#include "http1/http1_trace.h"
#include "mem/mem.h"
#include "prober/prober_exchange.h"
#include "text/text.h"

#include <stdio.h>

enum {
    MESSAGE_MAX = 4096,
    WHY_MAX = 320,
    GRPC_FIELDS = 5
};

struct h2_attempt {
    struct probe_http_request request;
    struct probe_exchange exchange;
    struct http_field fields[GRPC_FIELDS];
    struct buf body;
    uint64_t grpc_status;
    bool has_grpc_status;
    char grpc_message[WHY_MAX / 2]; /* value of the grpc-message field */
};

static void on_grpc_field(struct probe_exchange *exchange, struct bytes name, struct bytes value)
{
    struct h2_attempt *h2 = CONTAINER_OF(exchange, struct h2_attempt, exchange);
    if (bytes_eq_str(name, "grpc-status")) {
        h2->has_grpc_status = text_parse_u64(value, &h2->grpc_status) == ERR_OK;
    } else if (bytes_eq_str(name, "grpc-message") && value.len > 0) {
        BUF_LOCAL(plain, value.len);
        value = text_percent_decode(value, false, &plain) == ERR_OK ? buf_bytes(&plain) : value;
        (void)snprintf(h2->grpc_message, sizeof(h2->grpc_message), "%.*s", BYTES_PRINT(value));
    }
}

/* Explains why a finished call does not show a serving server, or leaves `why` empty.
 *
 * A gRPC error comes with HTTP status 200 and often without a message, so grpc-status is judged
 * first. A response without grpc-status was either reset or is not gRPC, such as a web server's
 * error page. The message counts only after both, and only if the exchange has kept all of it. */
static void explain_grpc_response(const struct h2_attempt *h2, char why[WHY_MAX])
{
    static const char *const states[] = {"UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"};
    static const char *const codes[] = {
        "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
        "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
        "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
        "DataLoss", "Unauthenticated"};
    const struct probe_response *response = &h2->exchange.response;
    uint64_t serving = 0;
    if (h2->has_grpc_status && h2->grpc_status != 0) {
        bool is_known = h2->grpc_status < COUNT_OF(codes);
        (void)snprintf(why, WHY_MAX, "rpc error: code = %s desc = %s",
                       is_known ? codes[h2->grpc_status] : "Unknown", h2->grpc_message);
    } else if (!h2->has_grpc_status && h2->exchange.reset_code != NGHTTP2_NO_ERROR) {
        (void)snprintf(why, WHY_MAX, "the call was reset: %s",
                       nghttp2_http2_strerror(h2->exchange.reset_code));
    } else if (!h2->has_grpc_status || response->status != 200 ||
               response->body.len > MESSAGE_MAX ||
               grpc_health_decode_response(buf_bytes(&response->body), &serving) != ERR_OK) {
        (void)snprintf(why, WHY_MAX, "the response (HTTP %u) is not a gRPC health response",
                       (unsigned)response->status);
    } else if (serving != GRPC_SERVING) {
        (void)snprintf(why, WHY_MAX, "serving status: %s",
                       states[serving < COUNT_OF(states) ? serving : 0]);
    }
}

/* Returns why a connection has ended before the response was complete. */
static const char *h2_failure_text(const struct probe_exchange *exchange)
{
    if (exchange->err == ERR_TIMEOUT || exchange->err == ERR_FULL) {
        return probe_error_text(exchange->err);
    }
    if (exchange->err == ERR_BAD_INPUT && exchange->refusal[0] == '\0') {
        return "the response is not valid HTTP/2";
    }
    if (exchange->is_session_over) {
        return "the server does not support HTTP/2 or ended the session";
    }
    return exchange->refusal[0] != '\0' ? exchange->refusal
                                        : "the server closed the connection without a response";
}

static void on_h2_done(struct probe_exchange *exchange)
{
    struct h2_attempt *h2 = CONTAINER_OF(exchange, struct h2_attempt, exchange);
    struct probe *probe = exchange->probe;
    const bool is_done = exchange->response.is_done;
    char text[PROBE_TEXT_MAX];
    char why[WHY_MAX] = "";
    if (is_done && probe->kind == &PROBE_GRPC) {
        explain_grpc_response(h2, why);
    }
    probe_response_done(&exchange->response);
    buf_done(&h2->body);
    if (!exchange->connected) {
        probe_try_next_address_or_fail(probe, exchange->err, exchange->refusal);
    } else if (!is_done || why[0] != '\0') {
        probe_fail(probe, is_done ? why : h2_failure_text(exchange));
    } else if (probe->kind == &PROBE_H2PING) {
        probe_finish_attempt(probe, REGISTRY_PASSING, BYTES_LITERAL("HTTP2 ping was successful"));
    } else {
        (void)snprintf(text, sizeof(text), "gRPC check %.*s: success",
                       BYTES_PRINT(probe->def.target));
        probe_finish_attempt(probe, REGISTRY_PASSING, bytes_of_str(text));
    }
}

/* The check's target is "HOST:PORT" or "HOST:PORT/SERVICE". */
static void build_grpc_request(struct h2_attempt *h2, const struct registry_check_def *def)
{
    const struct bytes authority = bytes_of(def->target.data, bytes_find(def->target, '/'));
    const struct bytes service = bytes_from(def->target, authority.len);
    const struct http_field fields[GRPC_FIELDS] = {
        {BYTES_LITERAL("content-type"), BYTES_LITERAL("application/grpc")},
        {BYTES_LITERAL("te"), BYTES_LITERAL("trailers")},
        {BYTES_LITERAL("user-agent"), BYTES_LITERAL(PROBE_USER_AGENT)},
        {BYTES_LITERAL("traceparent"), BYTES_LITERAL(HTTP1_PROBE_TRACEPARENT)},
        {BYTES_LITERAL("b3"), BYTES_LITERAL(HTTP1_PROBE_B3)},
    };
    CHECK_OK(grpc_health_encode_request(bytes_from(service, service.len > 0 ? 1 : 0), &h2->body));
    h2->request.method = BYTES_LITERAL("POST");
    h2->request.target = BYTES_LITERAL("/grpc.health.v1.Health/Check");
    h2->request.host = def->tls_name.len > 0 ? def->tls_name : authority;
    h2->request.fields = memcpy(h2->fields, fields, sizeof(fields));
    h2->request.field_count = GRPC_FIELDS;
    h2->request.body = buf_bytes(&h2->body);
    h2->request.on_field = on_grpc_field;
}

static void start_h2_attempt(struct probe *probe)
{
    struct h2_attempt *h2 = mem_alloc(sizeof(*h2));
    probe->attempt = h2;
    h2->request = (struct probe_http_request){
        .kind = probe->kind == &PROBE_GRPC ? PROBE_REQUEST_GRPC : PROBE_REQUEST_PING,
        .addr = probe->addr,
        .tls = probe->def.tcp_tls,
        .tls_name = probe_tls_name(probe),
        .response_max = MESSAGE_MAX + 1,
        .connect_timeout = probe_connect_timeout(probe),
        .deadline = loop_now(probe->prober->loop) + CLK_MS(probe->def.timeout_ms)};
    buf_init(&h2->body, (size_t)REGISTRY_URL_MAX * 2);
    if (probe->kind == &PROBE_GRPC) {
        build_grpc_request(h2, &probe->def);
    }
    if (!probe_exchange_start(&h2->exchange, probe, &h2->request, on_h2_done)) {
        buf_done(&h2->body);
        probe_fail(probe, "the TLS server name is invalid");
    }
}

static void cancel_h2_attempt(struct probe *probe)
{
    probe_exchange_end(&((struct h2_attempt *)probe->attempt)->exchange, ERR_CANCELED);
}

const struct probe_type_ops PROBE_GRPC = {"gRPC check", start_h2_attempt, cancel_h2_attempt};
const struct probe_type_ops PROBE_H2PING = {"HTTP2 ping", start_h2_attempt, cancel_h2_attempt};
