/* Chooses the custom page for one of the gateway's own error responses. */
#ifndef PROXY_HEADERS_ERROR_PAGE_H
#define PROXY_HEADERS_ERROR_PAGE_H

#include "http1/http1_head.h"

struct gw_exchange;

/* True if the request's Accept header names text/html with a weight above 0. Wildcards do not
 * count, because API clients send them and expect JSON. */
bool gw_error_page_is_wanted(const struct http1_head *head, const uint8_t *data);
/* Returns the page that the route has for `status`, or else the service's page, or else the default
 * page. The result is empty if there is none. It borrows from the routing table. */
struct bytes gw_error_page(const struct gw_exchange *ex, uint16_t status);

#endif
