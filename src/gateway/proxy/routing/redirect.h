/* Responds to requests whose route is a redirect. */
#ifndef ROUTING_REDIRECT_H
#define ROUTING_REDIRECT_H

#include "http1/http1_head.h"

struct gw_exchange;
struct route_redirect;

/* Sends the redirect response that `redirect` describes. */
void gw_redirect(struct gw_exchange *ex, const struct route_redirect *redirect,
                 const struct http1_head *head, const uint8_t *data);

#endif
