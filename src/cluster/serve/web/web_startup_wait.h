/* Delays requests that arrive before a new cluster has raised its feature level. It runs between
 * dispatch and the frontends. */
#ifndef WEB_WEB_STARTUP_WAIT_H
#define WEB_WEB_STARTUP_WAIT_H

#include "web/web.h"
#include "web/web_route.h"

/* True while the node does not know whether ACLs are enabled; web_asks is then true as a
 * precaution. */
bool web_awaits_acls(const struct web_ask *request);
/* True if a request to an open route can be served before the ACL table is known. The outcome of a
 * login or a bootstrap depends on whether ACLs are enabled. */
bool web_may_precede_acls(const struct web_ask *request);

/* Holds the request and returns true if it may change something and the node is still in its
 * startup wait (node_is_young). The frontend gets the request when the wait ends. After 10 s
 * the request is rejected with a "no leader" error. */
bool web_hold_young(struct web_frontend *frontend, struct http_request *request);
/* Passes the request to the frontend, if the caller is allowed to make it (web.c). */
void web_dispatch(struct web_frontend *frontend, struct http_request *request);

#endif
