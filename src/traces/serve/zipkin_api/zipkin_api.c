/* Defines the routes that receive Zipkin spans. */
#include "zipkin_api/zipkin_api.h"

#include "telemetry_http/telemetry_http.h"
#include "zipkin/zipkin.h"

static enum err decode_zipkin_spans(struct bytes body, bool is_json, int64_t now,
                                    struct batch_writer *to, struct err_note *note)
{
    (void)is_json;
    return zipkin_read(body, now, to, note);
}

static void handle_zipkin_spans(const struct web_ask *request)
{
    telemetry_handle_push(request, decode_zipkin_spans);
}

static const struct web_route ZIPKIN_ROUTES[] = {
    PUSH_ROUTE("/zipkin/api/v2/spans", handle_zipkin_spans),
    PUSH_ROUTE("/api/v2/spans", handle_zipkin_spans),
};

const struct web_frontend ZIPKIN_API = {ROUTES(ZIPKIN_ROUTES), .errors = WEB_ERRORS_JSON,
                                        .wants_pieces = telemetry_is_large_post,
                                        .word_refusal = telemetry_write_text_error};
