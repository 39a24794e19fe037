/* Builds the responses that clients receive. */
#ifndef PROXY_HEADERS_REPLY_H
#define PROXY_HEADERS_REPLY_H

#include "http1/http1_head.h"

struct gw_exchange;
struct gw_flow;

/* Rebuilds the instance's response head for the client. The flow is marked as failed if no buffer
 * is available. */
void gw_answer_build(struct gw_exchange *ex, struct gw_flow *flow, const struct http1_head *head,
                     const uint8_t *data);
/* Rebuilds an interim (1xx) response head for the client. */
void gw_interim_build(const struct gw_exchange *ex, struct gw_flow *flow,
                      const struct http1_head *head, const uint8_t *data);

/* A response that the gateway generates itself. */
struct gw_reply {
    uint16_t status;     /* 200 and above */
    struct bytes type;   /* Content-Type; omitted if empty */
    struct bytes fields; /* extra header lines, each ending in CRLF */
    struct bytes body;
    const struct route_fields *changes; /* the `response` of a route with `respond`, or NULL */
};

/* Sends `reply`, ends the exchange and resumes the client connection. No part of a response may
 * have been sent before. */
void gw_reply(struct gw_exchange *ex, const struct gw_reply *reply);

#endif
