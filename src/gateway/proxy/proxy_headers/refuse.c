/* The gateway's own answers: why a request was not passed on.
 *
 * Place: proxy/exchange. One form for all of them: a status, the header X-Flotilla-Reason, and a
 * body of RFC 9457 with members of our own: {"error", "detail", "service", "request_id",
 * "trace_id"}. */
#include "proxy_headers/refuse.h"

#include "check/check.h"
#include "http1/http1_write.h"
#include "log/log.h"
#include "proxy_headers/error_page.h"
#include "proxy_headers/grpc_refusal.h"
#include "proxy_headers/ids.h"
#include "proxy_headers/reply.h"
#include "proxy_io/downstream.h"
#include "proxy_state/exchange.h"
#include "proxy_state/reason.h"
#include "json/json_out.h"

enum {
    REFUSAL_MAX = 4096,
    DRAIN_MAX = 64 * 1024 /* the rest of a refused request's body that is read, not cut off */
};

static const struct {
    const char *name;
    const char *text;
    uint16_t status;
} reasons[GATEWAY_REASON_COUNT] = {

#define X(name, text, status, sentence) {text, sentence, status},
    GATEWAY_REASONS(X)
#undef X
};

const char *gateway_reason_name(enum gateway_reason reason)
{
    CHECK(reason < GATEWAY_REASON_COUNT);
    return reasons[reason].name;
}

const char *gateway_reason_text(enum gateway_reason reason)
{
    CHECK(reason < GATEWAY_REASON_COUNT);
    return reasons[reason].text;
}

uint16_t gateway_reason_status(enum gateway_reason reason)
{
    CHECK(reason < GATEWAY_REASON_COUNT);
    return reasons[reason].status;
}

static enum err write_body(struct buf *to, const struct gw_exchange *ex,
                           const struct gw_refusal *refusal)
{
    struct json_out out;
    json_out_init(&out, to, false);
    json_out_object(&out);
    json_out_field_str(&out, "error", refusal->code);
    json_out_field_str(&out, "detail", refusal->detail);
    json_out_key(&out, "service");
    if (ex->service_name.len > 0) {
        json_out_bytes(&out, ex->service_name);
    } else {
        json_out_null(&out);
    }
    json_out_field_bytes(&out, "request_id", ex->request_id);
    json_out_field_bytes(&out, "trace_id", ex->trace_id);
    json_out_object_end(&out);
    return out.err != ERR_OK ? out.err : buf_append(to, BYTES_LITERAL("\n"));
}

static enum err write_fields(struct buf *to, const struct gw_exchange *ex,
                             const struct gw_refusal *refusal)
{
    struct writer w = writer_of(to);
    http1_write_field(&w, BYTES_LITERAL("X-Flotilla-Reason"), bytes_of_str(refusal->code));
    if (refusal->breaker) {
        http1_write_field(&w, BYTES_LITERAL("X-Breaker"), BYTES_LITERAL("open"));
    }
    if (ex->challenge.len > 0) {
        http1_write_field(&w, BYTES_LITERAL("WWW-Authenticate"), ex->challenge);
    }
    if (refusal->retry_after_s > 0) {
        http1_write_header_u64(&w, HTTP1_HEADER_RETRY_AFTER, refusal->retry_after_s);
    }
    return w.err;
}

bool gw_exchange_can_drain(const struct gw_exchange *ex)
{
    const struct http1_body *body = &ex->downstream->body;
    return body->done || (body->framing == HTTP1_FRAMING_LENGTH && body->left <= DRAIN_MAX &&
                          (!ex->expect_continue || ex->continued != GW_CONTINUED_NOT));
}

void gw_refuse(struct gw_exchange *ex, const struct gw_refusal *refusal)
{
    struct buf body;
    struct buf fields;
    buf_init(&body, REFUSAL_MAX);
    buf_init(&fields, REFUSAL_MAX);
    ex->reason = refusal->code;
    if (ex->request_id.len == 0) {
        gw_ids_make(ex);
    }
    enum err err = write_body(&body, ex, refusal);
    if (err == ERR_OK) {
        err = write_fields(&fields, ex, refusal);
    }
    const struct bytes page = gw_error_page(ex, refusal->status);
    if (err == ERR_OK && page.len > 0) {
        err = buf_append(&fields, BYTES_LITERAL("Vary: Accept\r\n"));
    }
    const bool is_html = page.len > 0 && ex->takes_html;
    CHECK(err == ERR_OK); /* all parts are bounded far below the buffers */
    if (ex->grpc) {
        gw_grpc_refuse(ex, refusal, buf_bytes(&fields));
    } else {
        gw_reply(ex, &(struct gw_reply){.status = refusal->status,
                                        .type = is_html ? BYTES_LITERAL("text/html; charset=utf-8")
                                                        : BYTES_LITERAL("application/problem+json"),
                                        .fields = buf_bytes(&fields),
                                        .body = is_html ? page : buf_bytes(&body)});
    }
    buf_done(&body);
    buf_done(&fields);
}
