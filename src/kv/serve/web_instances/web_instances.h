/* Access checks for HTTP requests that change znodes or shared keys, which may represent service
 * instances (see instance_access.h). */
#ifndef WEB_INSTANCES_WEB_INSTANCES_H
#define WEB_INSTANCES_WEB_INSTANCES_H

#include "bytes/bytes.h"
#include "err/err.h"

struct table_txn;
struct tree_op;
struct web_ask;

struct web_change {
    enum web_change_kind {
        WEB_CHANGE_ZNODE,        /* the znode operation `op` */
        WEB_CHANGE_ZNODES_BELOW, /* a change to any znode whose path begins with `name` */
        WEB_CHANGE_KEY,          /* the key `name` is set to `value`, or deleted */
        WEB_CHANGE_KEYS_BELOW,   /* all keys that begin with `name` are deleted */
        WEB_CHANGE_ITEMS         /* `value` is a list of shared_config_key_write */
    } kind;

    const struct tree_op *op;
    struct bytes name;
    struct bytes value;
};

/* Returns ERR_DENIED if the change affects an instance of a service that the caller may not
 * write. */
ERR_CHECKED enum err web_check_instance_acls(const struct web_ask *request,
                                             const struct web_change *change,
                                             struct err_note *note);
/* Like web_check_instance_acls, but uses the caller's transaction on the replicated state. */
ERR_CHECKED enum err web_check_instance_acls_in_txn(struct table_txn *txn,
                                                    const struct web_ask *request,
                                                    const struct web_change *change,
                                                    struct err_note *note);
/* Like web_check_instance_acls, but rejects the request and returns true if the check fails. */
bool web_refuse_instances(const struct web_ask *request, const struct web_change *change);

bool web_reject_znode_op_if_denied(const struct web_ask *request, const struct tree_op *op);
/* Like web_refuse_instances, for a request that can change any znode whose path begins with
 * `prefix`. */
bool web_refuse_instances_below(const struct web_ask *request, struct bytes prefix);

#endif
