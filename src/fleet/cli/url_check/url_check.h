/* Requests a deployed service's URL through the gateway, and checks the DNS records of its host
 * (ADR 0180). */
#ifndef URL_CHECK_URL_CHECK_H
#define URL_CHECK_URL_CHECK_H

#include "gateway_cli/gateway_cli.h"

/* Checks the route pattern `match`, and prints the findings as messages of `client`. Returns false
 * if the response is a 5xx. Unless `is_required`, only a public gateway is asked, for a short time,
 * and only problems are printed. */
bool url_check_route(const struct client *client, const struct cli_route_urls *urls,
                     struct bytes match, bool is_required);

#endif
