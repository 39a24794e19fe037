/* Access to instances in znodes, over HTTP: see web_instances.h. */
#include "web/web_instances.h"

#include "catalog/instance_access.h"
#include "web/web.h"
#include "web/web_access.h"

struct znode_check {
    const struct access_holder *who;
    const struct tree_op *op; /* NULL: any below the prefix */
    struct bytes prefix;
    struct err_note note;
};

static enum err check_znodes(void *context, struct table_txn *txn)
{
    struct znode_check *check = context;
    return check->op != NULL
               ? instance_access_check(txn, check->who, check->op, &check->note)
               : instance_access_check_below(txn, check->who, check->prefix, &check->note);
}

static bool refuse_znodes(const struct web_ask *ask, const struct tree_op *op, struct bytes prefix)
{
    if (!web_asks(ask)) {
        return false;
    }
    struct znode_check check = {.who = web_caller(ask->http), .op = op, .prefix = prefix};
    enum err err =
        check.who != NULL ? node_peek(ask->door->web->edge, 0, check_znodes, &check) : ERR_DENIED;
    if (err != ERR_OK) {
        web_refuse(ask->door, ask->http, err, "%s",
                   check.note.text[0] != '\0' ? check.note.text : err_text(err));
    }
    return err != ERR_OK;
}

bool web_refuse_instance(const struct web_ask *ask, const struct tree_op *op)
{
    return refuse_znodes(ask, op, bytes_of(NULL, 0));
}

bool web_refuse_instances_below(const struct web_ask *ask, struct bytes prefix)
{
    return refuse_znodes(ask, NULL, prefix);
}
