/* What a route does when its service cannot answer: another service, or an answer of its own.
 *
 * Place: proxy/choose, under gw_exchange_refuse. Once per request. Another service gets it only if
 * the first cannot have acted on it, or acting twice is harmless. */
#include "exchange/fallback.h"

#include "exchange/attempt.h"
#include "exchange/keep.h"
#include "proxy_headers/refuse.h"
#include "proxy_headers/reply.h"
#include "proxy_state/exchange.h"
#include "routing/route.h"
#include "upstream/policy.h"
#include "upstream/service.h"

/* Nobody has got the request. */
static bool is_unsent(enum gateway_reason reason)
{
    return reason == GATEWAY_REASON_NO_ENDPOINT || reason == GATEWAY_REASON_BREAKER_OPEN ||
           reason == GATEWAY_REASON_OVERFLOW || reason == GATEWAY_REASON_CONNECT_FAILED ||
           reason == GATEWAY_REASON_CONNECT_TIMEOUT || reason == GATEWAY_REASON_HOLD_FULL ||
           reason == GATEWAY_REASON_HOLD_TIMEOUT;
}

static const struct route_fallback *fallback_for(const struct gw_exchange *ex,
                                                 enum gateway_reason reason)
{
    bool named = ex->match.rule != NULL && ex->match.rule->route.fallback.given;
    bool cannot = is_unsent(reason) || gw_reason_is_upstreams(reason);
    return named && cannot ? &ex->match.rule->route.fallback : NULL;
}

bool gw_fall_to_service(struct gw_exchange *ex, enum gateway_reason reason)
{
    const struct route_fallback *fallback = fallback_for(ex, reason);
    if (fallback == NULL || fallback->service.len == 0 || ex->fallen || ex->request == NULL ||
        !gw_keep_has_all(ex) || (!is_unsent(reason) && !ex->idempotent)) {
        return false;
    }
    const struct traffic_service *traffic = ex->match.rule->fallback;
    struct gw_service *service = gw_service_find(ex->edge, traffic->name);
    if (service == NULL) {
        return false;
    }
    ex->fallen = true;
    gw_endpoint_leave(ex);
    gw_service_leave(ex);
    gw_route_to(ex, service, traffic);
    gw_exchange_enter(ex);
    return true;
}

bool gw_fall_to_answer(struct gw_exchange *ex, const struct gw_refusal *refusal,
                       enum gateway_reason reason)
{
    const struct route_fallback *fallback = fallback_for(ex, reason);
    if (fallback == NULL || fallback->status == 0 || ex->grpc) {
        return false;
    }
    ex->reason = refusal->code;
    gw_reply(ex, &(struct gw_reply){.status = (uint16_t)fallback->status,
                                    .type = fallback->type,
                                    .body = fallback->body});
    return true;
}
