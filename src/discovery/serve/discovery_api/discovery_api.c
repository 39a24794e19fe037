/* Lists the discovery subsystem's routes in the HTTP API. */
#include "discovery_api/discovery_api.h"

#include "catalog/instance_access.h"
#include "web_instances/web_instances.h"
#include "web_registry/web_registry.h"

static void add_cp_consistency_header(struct web_op *op)
{
    web_set_consistency_header(op->frontend, op->request, REGISTRY_CP);
}

static enum err check_instance_znode_access(struct table_txn *txn, const struct access_holder *who,
                                            const struct web_change *change, struct err_note *note)
{
    switch (change->kind) {
    case WEB_CHANGE_ZNODE:
        return instance_access_check_znode_op(txn, who, change->op, note);
    case WEB_CHANGE_ZNODES_BELOW:
        return instance_access_check_subtree(txn, who, change->name, note);
    case WEB_CHANGE_KEY:
        return instance_access_check_key(txn, who, change->name, change->value, note);
    case WEB_CHANGE_KEYS_BELOW:
        return instance_access_check_keys_below(txn, who, change->name, note);
    case WEB_CHANGE_ITEMS:
        return instance_access_check_key_batch(txn, who, change->value, note);
    }
    return ERR_DENIED;
}

static const struct web_route ROUTES[] = {
    {"/v1/flotilla/services", WEB_GET, ACCESS_SERVICE, WEB_LISTS, api_services},
    {"/v1/flotilla/services/*", WEB_GET | WEB_PUT | WEB_DELETE, ACCESS_SERVICE, WEB_ASKS,
     api_handle_service},
    {"/v1/flotilla/summary", WEB_GET, ACCESS_SERVICE, WEB_LISTS, api_get_service_summary},
};

void discovery_api_mount(struct web *web)
{
    api_add(web, ROUTES, COUNT_OF(ROUTES), NULL);
    web->on_catalog_failure = add_cp_consistency_header;
    web->check_instances = check_instance_znode_access;
}
