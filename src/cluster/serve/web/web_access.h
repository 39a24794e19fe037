/* Authenticates and authorizes HTTP requests. Every request of every frontend passes through here
 * before its handler runs or its rows are written.
 *
 * The access module makes the decisions, using the token cache of this edge thread (token_cache.h).
 *
 *   route --> web_admit --> token known? --no--> catch up with the leader once --> reject
 *                 |               | yes
 *                 +-- ACLs off ---+-- check the permission that the route requires --> handler
 *
 * A token is sent as ?token=, X-Consul-Token or Authorization: Bearer. With `web_config.passwords`,
 * the password of Authorization: Basic takes the place of ?token=, and a caller without a token
 * gets a 401 challenge.
 *
 * When ACLs are disabled, every caller may do everything except write ACCESS_FLEET, which requires
 * the cluster secret or this node's key (token_cache.h). Isolation still limits which services,
 * keys, subjects and znodes a deployed service may use. */
#ifndef WEB_WEB_ACCESS_H
#define WEB_WEB_ACCESS_H

#include "access/access_table.h"
#include "web/web_route.h"

/* An agent sets this header when its caller is on another machine and presented no credentials. */
#define WEB_REMOTE_CALLER "X-Flotilla-From-Afar"
/* An agent sends its own name in this header. */
#define WEB_BY_AGENT "X-Flotilla-Agent"

/* Authorizes the request, then runs the route's handler or rejects the request. Either may happen
 * after the call returns. `request` is copied. */
void web_admit(const struct web_ask *request);
/* Authorizes a request again after it has waited. Rejects it and returns true if its token no
 * longer exists or no longer permits the route. */
bool web_refuse_anew(const struct web_ask *request);
/* Catches up with the leader and then runs the handler once more. For a handler that cannot find
 * the object it must authorize, which may not have reached this node yet. */
void web_catch_up(const struct web_ask *request);

/* Returns false if ACLs are disabled, so that callers need no token. */
bool web_asks(const struct web_ask *request);
/* True if the caller has permission `need` on the named resource. Use it to filter the rows of a
 * response. */
bool web_may(const struct web_ask *request, enum access_resource resource, enum access_level need,
             struct bytes name);
/* Records the request as a denial (denials.h) if the caller lacks a permission without which its
 * results are filtered. The other checks in this file record by themselves. */
void web_note_wanted(const struct web_ask *request, const struct access_rule *wanted);
/* True if a handler must look up the instance that a request changes: ACLs are enabled, or the
 * caller is a deployed service, whose missing needs are recorded. */
bool web_checks_instances(const struct web_ask *request);
/* True if the caller may read the dead letters of `stream`. */
bool web_may_read_dead_letters(const struct web_ask *request, struct bytes stream);

static inline bool web_may_deploy(const struct web_ask *request)
{
    return web_may(request, ACCESS_FLEET, ACCESS_WRITE, bytes_of(NULL, 0));
}

/* True if only its `project` rules have admitted the caller to a WEB_BY_PROJECT route. */
bool web_is_confined_to_projects(const struct web_ask *request);

/* Like web_may, but requires the permission for every name that begins with `prefix`. */
bool web_allows_whole_prefix(const struct web_ask *request, enum access_resource resource,
                             enum access_level need, struct bytes prefix);
/* Responds with a 401 challenge and returns true if the port accepts passwords and the caller
 * presented no credentials. Some clients send their password only after a challenge. */
bool web_send_basic_auth_challenge(const struct web_ask *request);
/* Checks a permission like web_may. If the caller lacks it, rejects the request with a message that
 * names the permission, and returns true. */
bool web_refuse_access(const struct web_ask *request, enum access_resource resource,
                       enum access_level need, struct bytes name);
/* Like web_refuse_access, but requires the permission for every name that begins with `prefix`. */
bool web_refuse_access_below(const struct web_ask *request, enum access_resource resource,
                             enum access_level need, struct bytes prefix);

/* Adds a request to the audit log if an operator has sent it, for a deletion that only its body
 * shows. The record has the last `name` that was passed. */
void web_audit_deletion(const struct web_ask *request, struct bytes name);

/* Rejects a caller from another machine, and returns true, if this node serves no remote callers
 * until ACLs are bootstrapped. A caller that proves possession of the cluster secret is not
 * rejected. */
bool web_refuse_remote_caller(const struct web_ask *request);

/* True if the API is private (SETTING_PRIVATE_API), and the caller is not local and has no valid
 * credentials. A local caller uses plain HTTP from this machine, without a proxy. */
bool web_is_stranger(const struct web_ask *request);
/* Rejects a stranger's request. */
void web_reject_stranger(const struct web_ask *request);

/* Returns the caller's token holder, or NULL if ACLs are disabled or the token is unknown. The
 * result is valid until the end of this event loop iteration. */
const struct access_holder *web_caller(const struct http_request *request);
/* Returns the deployed service that has sent the request, or NULL, for access_isolation.h. Also
 * works while ACLs are disabled. The result is valid as long as that of web_caller. */
const struct access_holder *web_calling_service(const struct http_request *request);
/* Returns the token secret as the client sent it, or an empty slice if there is none. The result is
 * borrowed from the request. */
struct bytes web_request_token_secret(const struct http_request *request);

/* Like web_request_token_secret, but ignores Basic passwords and also works on ports that have no
 * struct web. Accepts ?token= only if `in_query` is true. */
struct bytes web_presented_token(const struct http_request *request, bool in_query);

#endif
