/* Holds requests until a deployed service has its first healthy instance. upstream/policy.c resumes
 * them.
 *
 * No part of the request body is consumed while a request is held. The wait does not count toward
 * the request's timeout, which is meant for running instances. */
#include "upstream/held_requests.h"

#include "proxy_io/downstream.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "upstream/release_meter.h"
#include "upstream/service.h"

/* Minimum interval between wake callbacks for one service. In between, the collected counts show
 * that requests are held. */
#define WAKE_EVERY CLK_S(1)

static struct gw_exchange *exchange_of_link(struct list *link)
{
    return CONTAINER_OF(link, struct gw_exchange, wait.link);
}

bool gw_held_is_due(const struct gw_exchange *ex)
{
    const struct gw_service *service = ex->service;
    return ex->meter != NULL && gw_deployed_holds(service) &&
           (service->up == 0 || service->deployed.held_count > 0) &&
           ex->judge->breaker.own.order != BREAKER_FORCED_OPEN;
}

/* Rejects a held request. If an instance is healthy, the real cause is lack of capacity, so the
 * reason becomes `overflow`. */
static void reject_held_request(struct gw_exchange *ex, enum gateway_reason reason)
{
    gw_exchange_refuse(ex, ex->service->up == 0 ? reason : GATEWAY_REASON_OVERFLOW, NULL);
}

void gw_held_begin(struct gw_exchange *ex)
{
    struct gateway_edge *edge = ex->edge;
    struct gw_deployed *deployed = &ex->service->deployed;
    clk_ns now = loop_now(edge->loop);
    if (deployed->held_count >= deployed->says.held) {
        reject_held_request(ex, GATEWAY_REASON_HOLD_FULL);
        return;
    }
    /* Keep the list sorted by arrival time: a request that is held after its instance exited can be
     * older than requests already in the list. */
    struct list *before = &deployed->held;
    while (before->prev != &deployed->held && exchange_of_link(before->prev)->since > ex->since) {
        before = before->prev;
    }
    list_insert_before(&ex->wait.link, before);
    deployed->held_count++;
    gw_meter_move(ex, 0);
    ex->phase = GW_HELD;
    ex->progress = now;
    ex->held_until = ex->held_until != 0 ? ex->held_until : now + deployed->says.hold;
    gw_downstream_wake(ex->downstream);
    if (ex->service->up == 0 && now >= deployed->quiet_until) {
        deployed->quiet_until = now + WAKE_EVERY;
        edge->wake(edge->wake_self);
    }
}

void gw_held_end(struct gw_exchange *ex)
{
    list_remove(&ex->wait.link);
    ex->service->deployed.held_count--;
    ex->phase = GW_ROUTING;
    ex->held_for += loop_now(ex->edge->loop) - ex->progress;
}

void gw_held_timed_out(struct gw_exchange *ex)
{
    reject_held_request(ex, GATEWAY_REASON_HOLD_TIMEOUT);
}

struct gw_exchange *gw_held_oldest(const struct gw_service *service)
{
    return service->deployed.held_count > 0 ? exchange_of_link(service->deployed.held.next) : NULL;
}
