/* Declares the handlers of Consul's /v1/session, and the definitions that /v1/kv and /v1/txn share
 * with them. */
#ifndef CONSUL_KV_CONSUL_SESSION_H
#define CONSUL_KV_CONSUL_SESSION_H

#include "consul_common/consul_common.h"

/* Consul's error message for a malformed session ID, sent with status 500. */
#define CONSUL_NO_SESSION_ID "failed session lookup: index error: UUID must be 36 characters"

void consul_session_create(const struct web_ask *request);
void consul_session_destroy(const struct web_ask *request);
void consul_session_renew(const struct web_ask *request);
void consul_session_info(const struct web_ask *request);
void consul_session_node(const struct web_ask *request);
void consul_session_list(const struct web_ask *request);

#define CONSUL_FOREIGN_SESSION                                                                     \
    "Permission denied: a deployed service can use only the sessions that it has created. In a "   \
    "cluster from before feature version 5, it can also use those that lock only its own keys"

/* Checks that the caller may acquire or release a lock with the session whose ID is the text `id`.
 * Returns ERR_DENIED if not. Returns ERR_INCOMPLETE if this node may not have the session yet; the
 * handler then calls web_catch_up. Other errors are those of node_peek. */
ERR_CHECKED enum err consul_session_check_use(const struct web_ask *request, struct bytes id);

/* Appends the command that restores this object of a Consul snapshot, or sets `note`. */
ERR_CHECKED enum err consul_session_encode_restore(const json_t *root, struct buf *to,
                                                   struct err_note *note);

#endif
