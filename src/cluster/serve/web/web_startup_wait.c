/* Holds write requests during the node's startup wait (node_is_young). The wait is short and
 * rare, so each request simply polls with its own timer. */
#include "web/web_startup_wait.h"

#include "token_cache/token_cache.h"

#define POLL_INTERVAL CLK_MS(5)
#define HOLD_TIMEOUT  CLK_S(10)

struct write_held_during_startup {
    struct web_op op;
    struct loop_timer timer;
    clk_ns until;
};

static void cancel_held_request(struct web_op *op)
{
    struct write_held_during_startup *held = CONTAINER_OF(op, struct write_held_during_startup, op);
    loop_timer_cancel(op->frontend->web->loop, &held->timer);
}

static void poll_startup_wait(struct loop_timer *timer)
{
    struct write_held_during_startup *held =
        CONTAINER_OF(timer, struct write_held_during_startup, timer);
    struct web_frontend *frontend = held->op.frontend;
    struct http_request *request = held->op.request;
    clk_ns now = loop_now(frontend->web->loop);
    bool young = node_is_young(frontend->web->node);
    if (young && now < held->until) {
        loop_timer_set(frontend->web->loop, timer, now + POLL_INTERVAL, poll_startup_wait);
        return;
    }
    web_op_end(&held->op);
    if (young) {
        web_refuse(frontend, request, ERR_NO_LEADER, NULL);
    } else {
        web_dispatch(frontend, request);
    }
}

bool web_awaits_acls(const struct web_ask *request)
{
    struct node_edge *edge = request->frontend->web->edge;
    return token_cache_table_nowait(edge) == NULL && token_cache_unmet(edge) == NULL;
}

bool web_may_precede_acls(const struct web_ask *request)
{
    return (request->route->methods & WEB_GET) != 0 || !web_awaits_acls(request);
}

static bool is_read_only_method(const struct http_request *request)
{
    return request->method == HTTP1_METHOD_GET || request->method == HTTP1_METHOD_HEAD ||
           request->method == HTTP1_METHOD_OPTIONS;
}

bool web_hold_young(struct web_frontend *frontend, struct http_request *request)
{
    struct web *web = frontend->web;
    /* A head_only request arrives again with its body, and is held then. */
    if (!node_is_young(web->node) || is_read_only_method(request) || request->head_only) {
        return false;
    }
    struct write_held_during_startup *held = web_op_new(frontend, request, sizeof(*held));
    if (held != NULL) {
        held->op.cancel = cancel_held_request;
        held->op.for_client_only = true;
        held->until = loop_now(web->loop) + HOLD_TIMEOUT;
        web_op_begin(&held->op);
        loop_timer_after(web->loop, &held->timer, POLL_INTERVAL, poll_startup_wait);
    }
    return true; /* also if web_op_new rejected the request */
}
