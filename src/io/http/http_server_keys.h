/* An HTTP server whose TLS keys change while it runs.
 *
 * Place: io; a part of http_server.h. */
#ifndef HTTP_HTTP_SERVER_KEYS_H
#define HTTP_HTTP_SERVER_KEYS_H

#include "http/http_server.h"
#include "tls/tls.h"

/* Connections that were opened by another key than these end as by http_server_drain, or at once.
 * Those without a key stay. */
void http_server_keep_keys(struct http_server *server, const struct tls_keys *keys, bool at_once);

#endif
