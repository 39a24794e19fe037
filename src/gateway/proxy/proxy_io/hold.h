/* Enforces the node's memory budget for received bytes that cannot be forwarded yet. */
#ifndef PROXY_IO_HOLD_H
#define PROXY_IO_HOLD_H

#include "bytes/bytes.h"
#include "err/err.h"

struct gateway_edge;

enum {
    /* Limit for buffered input. The buffer holds at most one receive chunk, because receiving
     * pauses while it is not empty. */
    GW_AHEAD_MAX = 1024 * 1024
};

/* How much of the memory budget each kind of use may fill, in eighths. Large waiting bodies cannot
 * take the memory that running uploads need, and neither kind can take the memory of small
 * requests. */
enum gw_hold_use {
    GW_HOLD_OPTIONAL = 4, /* a buffered request body that can be streamed instead */
    GW_HOLD_LARGE = 6,    /* a buffer of more than 8 KiB */
    GW_HOLD_RELAYED = 7,  /* a request body on its way to an instance */
    GW_HOLD_SMALL = 8
};

/* Returns whether `len` more bytes fit in the node's memory budget (gateway_limits.held_max). */
bool gw_hold_fits(const struct gateway_edge *edge, enum gw_hold_use use, size_t len);
/* These two functions charge and refund the memory budget for memory that is allocated
 * elsewhere. */
void gw_hold_charge(struct gateway_edge *edge, size_t len);
void gw_hold_refund(struct gateway_edge *edge, size_t len);

/* Makes room for `len` more bytes in `in` and charges the memory budget; `if_large` applies above
 * 8 KiB. Returns ERR_FULL if the bytes do not fit. */
ERR_CHECKED enum err gw_hold_reserve(struct gateway_edge *edge, struct buf *in, size_t len,
                                     enum gw_hold_use if_large);
/* Appends `data` to the buffer `in` and charges the memory budget. Returns ERR_FULL if the data
 * does not fit. */
ERR_CHECKED enum err gw_hold(struct gateway_edge *edge, struct buf *in, struct bytes data);
/* Like gw_hold, for the body of a request that already has an instance. Such a body may use more of
 * the budget. */
ERR_CHECKED enum err gw_hold_relayed(struct gateway_edge *edge, struct buf *in, struct bytes data);
/* Frees a buffer that gw_hold has filled, and refunds its memory to the budget. */
void gw_let_go(struct gateway_edge *edge, struct buf *in);

#endif
