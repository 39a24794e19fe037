/* Reads or generates the request ID and the trace ID of a request. */
#ifndef PROXY_HEADERS_IDS_H
#define PROXY_HEADERS_IDS_H

#include "http1/http1_head.h"

struct gw_exchange;
struct pen;

enum {
    GW_REQUEST_ID_MAX = 128
};

/* Starts the gateway's span, and sets the request ID and the trace ID: the client's values if they
 * are valid, otherwise generated values. The client's values are borrowed from `data` until the
 * request head is rebuilt. */
void gw_ids_read(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data);
/* Starts the gateway's span. Generates one ID and uses it as both request ID and trace ID, for
 * example when the request head cannot be parsed. */
void gw_ids_make(struct gw_exchange *ex);
/* Decides whether a new trace is sampled, and writes the `traceparent` header with which the
 * instance continues the trace. */
void gw_ids_put_trace(struct gw_exchange *ex, struct pen *pen);

#endif
