/* Keeps a copy of a request body, so that the request can be retried or sent later. */
#ifndef EXCHANGE_KEEP_H
#define EXCHANGE_KEEP_H

#include "bytes/bytes.h"
#include "err/err.h"

struct gw_exchange;

/* Call gw_keep_begin before the first byte of the body is read, and gw_keep_add for each part that
 * was read. */
void gw_keep_begin(struct gw_exchange *ex);
void gw_keep_add(struct gw_exchange *ex, struct bytes data);
/* These functions keep a body that no instance has received yet, whatever the method. gw_keep_store
 * returns ERR_FULL beyond `max` bytes or the node's memory budget. */
void gw_keep_open(struct gw_exchange *ex, size_t max);
ERR_CHECKED enum err gw_keep_store(struct gw_exchange *ex, struct bytes data);
size_t gw_keep_len(const struct gw_exchange *ex);
/* Returns whether every body byte read so far is still available for a retry. A long-lived
 * request is never retried. */
bool gw_keep_has_all(const struct gw_exchange *ex);
/* Sends the kept body to the instance of a new attempt. May end the exchange. */
void gw_keep_replay(struct gw_exchange *ex);
void gw_keep_done(struct gw_exchange *ex);

#endif
