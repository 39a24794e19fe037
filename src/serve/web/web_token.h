/* A request's token, for ports that have no web behind them; see web_access.h.
 *
 * Place: serve/web. */
#ifndef WEB_WEB_TOKEN_H
#define WEB_WEB_TOKEN_H

#include "bytes/bytes.h"

struct http_request;

/* As web_secret, without passwords. in_query: ?token= counts. */
struct bytes web_token_shown(const struct http_request *request, bool in_query);

#endif
