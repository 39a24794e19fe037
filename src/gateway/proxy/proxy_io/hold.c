/* Memory for what has come and cannot be passed on yet.
 *
 * Place: proxy/flow. Heads that come in pieces, request bodies that wait for an instance, and
 * copies for other attempts and for mirrors have one budget per node: ten thousand clients that
 * each send most of a request must not take the machine's memory.
 *
 * Each edge counts its own bytes and adds them to the node's counter in whole steps, so ordinary
 * requests never write to memory that threads share. */
#include "proxy_io/hold.h"

#include "check/check.h"
#include "proxy_state/state.h"

#include <stdatomic.h>

enum {
    SMALL_MAX = 8 * 1024,
    SHARE_STEP = 256 * 1024
};

bool gw_hold_fits(const struct gateway_edge *edge, enum gw_hold_use use, size_t len)
{
    size_t all = edge->held + len;
    if (edge->node_held != NULL) {
        all += atomic_load_explicit(edge->node_held, memory_order_relaxed) - edge->held_shared;
    }
    if (use == GW_HOLD_LARGE) {
        all += tcp_parked_bytes(edge->loop);
    }
    return all <= edge->limits.held_max / GW_HOLD_SMALL * use;
}

static void share_count(struct gateway_edge *edge)
{
    size_t steps = edge->held - edge->held % SHARE_STEP;
    if (steps != edge->held_shared && edge->node_held != NULL) {
        /* The difference wraps around when the count falls, and so does the sum. */
        atomic_fetch_add_explicit(edge->node_held, steps - edge->held_shared, memory_order_relaxed);
        edge->held_shared = steps;
    }
}

void gw_hold_charge(struct gateway_edge *edge, size_t len)
{
    edge->held += len;
    share_count(edge);
}

void gw_hold_refund(struct gateway_edge *edge, size_t len)
{
    CHECK(edge->held >= len);
    edge->held -= len;
    share_count(edge);
}

enum err gw_hold_reserve(struct gateway_edge *edge, struct buf *in, size_t len,
                         enum gw_hold_use if_large)
{
    size_t before = in->cap;
    if (in->len + len <= before) {
        return ERR_OK; /* this memory is counted already */
    }
    bool is_large = in->len + len > SMALL_MAX;
    if (!gw_hold_fits(edge, is_large ? if_large : GW_HOLD_SMALL, len)) {
        return ERR_FULL;
    }
    enum err err = buf_reserve(in, len);
    gw_hold_charge(edge, in->cap - before);
    return err;
}

static enum err append(struct gateway_edge *edge, struct buf *in, struct bytes data,
                       enum gw_hold_use if_large)
{
    TRY(gw_hold_reserve(edge, in, data.len, if_large));
    return buf_append(in, data);
}

enum err gw_hold(struct gateway_edge *edge, struct buf *in, struct bytes data)
{
    return append(edge, in, data, GW_HOLD_LARGE);
}

enum err gw_hold_relayed(struct gateway_edge *edge, struct buf *in, struct bytes data)
{
    return append(edge, in, data, GW_HOLD_RELAYED);
}

void gw_let_go(struct gateway_edge *edge, struct buf *in)
{
    gw_hold_refund(edge, in->cap);
    buf_done(in);
}
