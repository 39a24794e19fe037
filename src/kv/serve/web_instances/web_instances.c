/* Checks that an HTTP request that changes znodes or shared keys may write the service instances
 * that they represent. */
#include "web_instances/web_instances.h"

#include "web/web.h"
#include "web/web_access.h"

struct instance_acl_check_context {
    const struct web_ask *request;
    const struct web_change *change;
    struct err_note *note;
};

enum err web_check_instance_acls_in_txn(struct table_txn *txn, const struct web_ask *request,
                                        const struct web_change *change, struct err_note *note)
{
    if (!web_asks(request)) {
        return ERR_OK;
    }
    const struct web *web = request->frontend->web;
    const struct access_holder *who = web_caller(request->http);
    return who != NULL && web->check_instances != NULL
               ? web->check_instances(txn, who, change, note)
               : ERR_DENIED;
}

static enum err on_instance_acl_check_txn(void *context, struct table_txn *txn)
{
    const struct instance_acl_check_context *check = context;
    return web_check_instance_acls_in_txn(txn, check->request, check->change, check->note);
}

enum err web_check_instance_acls(const struct web_ask *request, const struct web_change *change,
                                 struct err_note *note)
{
    struct instance_acl_check_context check = {request, change, note};
    return web_asks(request)
               ? node_peek(request->frontend->web->edge, 0, on_instance_acl_check_txn, &check)
               : ERR_OK;
}

bool web_refuse_instances(const struct web_ask *request, const struct web_change *change)
{
    struct err_note note = {{0}};
    enum err err = web_check_instance_acls(request, change, &note);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "%s",
                   note.text[0] != '\0' ? note.text : err_text(err));
    }
    return err != ERR_OK;
}

bool web_reject_znode_op_if_denied(const struct web_ask *request, const struct tree_op *op)
{
    return web_refuse_instances(request, &(struct web_change){.kind = WEB_CHANGE_ZNODE, .op = op});
}

bool web_refuse_instances_below(const struct web_ask *request, struct bytes prefix)
{
    return web_refuse_instances(
        request, &(struct web_change){.kind = WEB_CHANGE_ZNODES_BELOW, .name = prefix});
}
