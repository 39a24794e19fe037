/* Builds the fixed response of a route. */
#include "routing/respond.h"

#include "proxy_headers/reply.h"
#include "proxy_io/pen.h"
#include "proxy_state/exchange.h"

void gw_respond(struct gw_exchange *ex)
{
    const struct route *route = &ex->match.rule->route;
    const struct route_fields *changes = pen_changes_of(&route->response);
    struct gw_reply reply = {.status = (uint16_t)route->respond.status,
                             .type = route->respond.type,
                             .body = route->respond.body,
                             .changes = changes};
    if (pen_is_changed(changes, BYTES_LITERAL("Content-Type"))) {
        reply.type.len = 0;
    } else if (reply.type.len == 0 && reply.body.len > 0) {
        reply.type = BYTES_LITERAL("text/plain; charset=utf-8");
    }
    gw_reply(ex, &reply);
}
