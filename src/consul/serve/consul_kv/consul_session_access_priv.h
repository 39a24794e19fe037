/* Decides which sessions of other clients a deployed service may use and list. */
#ifndef CONSUL_KV_CONSUL_SESSION_ACCESS_PRIV_H
#define CONSUL_KV_CONSUL_SESSION_ACCESS_PRIV_H

#include "lock/lock.h"
#include "web/web_access.h"

/* Both functions return ERR_OK or ERR_DENIED. Other errors: ERR_CORRUPT, ERR_IO. `node_name` is the
 * name of the session's node. */
ERR_CHECKED enum err consul_session_may_use(const struct web_ask *request, struct table_txn *txn,
                                            const struct lock_session *session,
                                            struct bytes node_name);
ERR_CHECKED enum err consul_session_may_list(const struct web_ask *request, struct table_txn *txn,
                                             const struct lock_session *session,
                                             struct bytes node_name);

#endif
