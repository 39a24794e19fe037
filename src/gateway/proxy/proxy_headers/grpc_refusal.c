/* Implements the gateway's own errors for gRPC clients; see grpc_refusal.h.
 *
 * Source: "gRPC over HTTP2" of the gRPC project. */
#include "proxy_headers/grpc_refusal.h"

#include "check/check.h"
#include "grpc/grpc_call.h"
#include "proxy_headers/reply.h"
#include "proxy_state/exchange.h"
#include "text/text.h"

enum {
    DETAIL_MAX = 512 /* percent-encoding may triple it */
};

static bool refusal_has_reason(const struct gw_refusal *refusal, enum gateway_reason reason)
{
    return strcmp(refusal->code, gateway_reason_name(reason)) == 0;
}

static enum grpc_status grpc_status_of_refusal(const struct gw_refusal *refusal)
{
    if (refusal_has_reason(refusal, GATEWAY_REASON_UPSTREAM_CANCELLED)) {
        return GRPC_CANCELLED;
    }
    if (refusal->status == 0 || refusal_has_reason(refusal, GATEWAY_REASON_CONNECT_TIMEOUT)) {
        return GRPC_UNAVAILABLE;
    }
    return grpc_status_from_http(refusal->status);
}

void gw_grpc_refusal_fields(struct gw_exchange *ex, const struct gw_refusal *refusal,
                            struct buf *to)
{
    ex->has_grpc_status = true;
    ex->grpc_status = (uint8_t)grpc_status_of_refusal(refusal);
    CHECK_OK(
        buf_printf(to, "grpc-status: %u\r\ngrpc-message: %s: ", ex->grpc_status, refusal->code));
    CHECK_OK(text_percent_encode(text_truncate(bytes_of_str(refusal->detail), DETAIL_MAX),
                                 " \"'(),/:;", to));
    CHECK_OK(buf_append(to, BYTES_LITERAL("\r\n")));
}

void gw_grpc_refuse(struct gw_exchange *ex, const struct gw_refusal *refusal, struct bytes fields)
{
    struct buf all;
    buf_init(&all, fields.len + GW_GRPC_FIELDS_MAX);
    CHECK_OK(buf_append(&all, fields));
    gw_grpc_refusal_fields(ex, refusal, &all);
    gw_reply(ex, &(struct gw_reply){.status = 200,
                                    .type = BYTES_LITERAL("application/grpc"),
                                    .fields = buf_bytes(&all)});
    buf_done(&all);
}
