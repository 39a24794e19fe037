/* Keeps a request while its authentication waits for another server or thread, or for the directory
 * that recognizes deployed instances.
 *
 * The received head is only borrowed, so the wait has a copy, which counts against the node's
 * memory budget. A wait has no deadline: whatever it waits for has a timeout or a bounded queue. */
#include "auth/auth_priv.h"
#include "proxy_io/downstream.h"
#include "proxy_io/hold.h"

#include <openssl/crypto.h>

static void free_wait(struct gateway_edge *edge, struct gw_auth_waiter *wait)
{
    if (wait->bytes.len > 0) {
        OPENSSL_cleanse(wait->bytes.data, wait->bytes.len);
    }
    gw_let_go(edge, &wait->bytes);
    mem_free(wait);
}

/* Makes a text that points into the received head point into the copy. */
static void rebase_slice(struct bytes *text, const struct gw_auth_request *from,
                         const uint8_t *copy)
{
    const uintptr_t offset = (uintptr_t)text->data - (uintptr_t)from->data;
    if (offset <= from->head->head_len) {
        text->data = copy + offset;
    }
}

struct gw_auth_waiter *gw_auth_wait_begin(const struct gw_auth_request *request)
{
    struct gw_exchange *ex = request->ex;
    struct gateway_edge *edge = ex->edge;
    const size_t head_len = request->head->head_len;
    struct gw_auth_waiter *wait = mem_alloc(sizeof(*wait));
    buf_init(&wait->bytes, head_len + ex->path.len);
    if (edge->auth_waits >= GW_AUTH_WAITS_MAX ||
        gw_hold(edge, &wait->bytes, bytes_of(request->data, head_len)) != ERR_OK ||
        gw_hold(edge, &wait->bytes, ex->path) != ERR_OK) {
        free_wait(edge, wait);
        gw_auth_reject_unless_optional(
            request, GATEWAY_REASON_OVERLOAD,
            "too many requests are waiting for authentication; try again later");
        return NULL;
    }
    list_init(&wait->link);
    wait->head = *request->head;
    wait->request = *request;
    wait->request.head = &wait->head;
    wait->request.data = wait->bytes.data;
    struct bytes *texts[] = {&ex->method,     &ex->host,     &ex->named_host,
                             &ex->request_id, &ex->trace_id, &wait->request.credential};
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        rebase_slice(texts[i], request, wait->bytes.data);
    }
    ex->path = bytes_from(buf_bytes(&wait->bytes), head_len);
    ex->none_match = (struct bytes){NULL, 0};
    ex->auth_wait = wait;
    edge->auth_waits++;
    return wait;
}

static void end_wait(struct gw_auth_waiter *wait)
{
    struct gw_exchange *ex = wait->request.ex;
    list_remove(&wait->link);
    ex->auth_wait = NULL;
    ex->edge->auth_waits--;
}

void gw_auth_wait_resume(struct gw_auth_waiter *wait)
{
    struct gw_exchange *ex = wait->request.ex;
    struct gateway_edge *edge = ex->edge;
    end_wait(wait);
    gw_downstream_wake(ex->downstream);
    gw_exchange_route_again(ex, &wait->head, wait->bytes.data);
    free_wait(edge, wait);
}

bool gw_auth_awaits_caller(struct gw_exchange *ex, const struct http1_head *head,
                           const uint8_t *data)
{
    const struct gateway_call_check *check = &ex->edge->call_check;
    if (check->must_wait == NULL || ex->awaited_caller ||
        !check->must_wait(check->self, ex->downstream->peer->conn)) {
        return false;
    }
    ex->awaited_caller = true;
    struct gw_auth_waiter *wait =
        gw_auth_wait_begin(&(struct gw_auth_request){.ex = ex, .head = head, .data = data});
    if (wait != NULL) {
        list_push_back(&ex->edge->unknown_callers, &wait->link);
    }
    return true;
}

void gw_auth_resume_callers(struct gateway_edge *edge)
{
    /* The next request on a resumed connection may have to wait for a later call. */
    struct list due;
    list_init(&due);
    for (struct list *link; (link = list_pop_front(&edge->unknown_callers)) != NULL;) {
        list_push_back(&due, link);
    }
    LIST_DRAIN (struct gw_auth_waiter, wait, &due, link) {
        gw_auth_wait_resume(wait);
    }
}

void gw_auth_leave(struct gw_exchange *ex)
{
    struct gw_auth_waiter *wait = ex->auth_wait;
    gw_identity_unref(ex->identity);
    gw_identity_unref(ex->awaited);
    if (wait != NULL) {
        if (wait->call != NULL) {
            gw_forward_auth_cancel(wait->call);
        }
        end_wait(wait);
        free_wait(ex->edge, wait);
    }
}
