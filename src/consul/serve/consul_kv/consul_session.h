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

/* Appends the command that restores this object of a Consul snapshot, or sets `note`. */
ERR_CHECKED enum err consul_session_encode_restore(const json_t *root, struct buf *to,
                                                   struct err_note *note);

#endif
