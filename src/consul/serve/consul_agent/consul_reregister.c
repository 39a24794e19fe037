/* Looks up what the catalog has for an instance that is registered again. */
#include "consul_agent/consul_reregister.h"

#include "consul_common/consul_local_address.h"

struct instance_lookup {
    const struct web_ask *request;
    uint32_t node;
    struct bytes id;
    struct registry_instance *replacement;
};

static enum err peek_catalog(struct instance_lookup *lookup,
                             enum err (*find)(void *context, struct table_txn *txn))
{
    return node_peek(lookup->request->frontend->web->edge, CATALOG_GROUP, find, lookup);
}

static enum err copy_catalog_tags(void *context, struct table_txn *txn)
{
    const struct instance_lookup *lookup = context;
    struct registry_instance old;
    TRY(registry_instance_on(txn, lookup->node, lookup->id, &old));
    if (!bytes_eq_nocase(old.service, lookup->replacement->service)) {
        return ERR_NOT_FOUND;
    }
    old.tags.items.data = arena_dup(lookup->request->http->arena, old.tags.items);
    if (old.tags.items.data == NULL && old.tags.items.len > 0) {
        return ERR_FULL;
    }
    lookup->replacement->tags = old.tags;
    return ERR_OK;
}

bool consul_keep_overridden_tags(const struct web_ask *request, struct registry_instance *instance)
{
    if (!instance->enable_tag_override || !web_flag(request, CONSUL_FROM_FILES)) {
        return true;
    }
    if (!request->caught_up) { /* this node may have just started */
        web_catch_up(request);
        return false;
    }
    struct instance_lookup lookup = {request, instance->node, instance->id, instance};
    const enum err err = err_ignore(peek_catalog(&lookup, copy_catalog_tags), ERR_NOT_FOUND);
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, NULL);
    }
    return err == ERR_OK;
}

static enum err find_maintenance_check(void *context, struct table_txn *txn)
{
    const struct instance_lookup *lookup = context;
    struct registry_check check;
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    registry_maintenance_check(&check, lookup->id, BYTES_LITERAL(""), id);
    return registry_check_get(txn, lookup->node, check.id, &check);
}

bool consul_registration_ends_maintenance(const struct web_ask *request, struct bytes id)
{
    struct instance_lookup lookup = {.request = request, .node = consul_self(request), .id = id};
    struct bytes value = {NULL, 0};
    if (!web_flag(request, "replace-existing-checks") || web_flag(request, CONSUL_FROM_FILES)) {
        return false;
    }
    /* An agent of an older version registers its files with the bare parameter alone. */
    (void)web_param(request, "replace-existing-checks", &value);
    return (value.len > 0 || consul_agent_of(request->http).len == 0) &&
           peek_catalog(&lookup, find_maintenance_check) == ERR_OK;
}

/* Returns ERR_OK if the instance is at the address of its node, which runs on another machine. */
static enum err find_on_other_machine(void *context, struct table_txn *txn)
{
    const struct instance_lookup *lookup = context;
    struct registry_instance instance;
    struct member self;
    struct member owner;
    TRY(registry_instance_on(txn, lookup->node, lookup->id, &instance));
    TRY(member_get(txn, consul_self(lookup->request), &self));
    TRY(member_get(txn, lookup->node, &owner));
    const bool is_at_owner = instance.address.len == 0 ||
                             consul_is_local_address(lookup->request, instance.address) ||
                             bytes_eq_nocase(instance.address, member_host(&owner));
    return is_at_owner && owner.state == MEMBER_ALIVE &&
                   !bytes_eq_nocase(member_host(&owner), member_host(&self))
               ? ERR_OK
               : ERR_NOT_FOUND;
}

bool consul_is_other_machines_instance(const struct web_ask *request, uint32_t node,
                                       struct bytes id)
{
    struct instance_lookup lookup = {.request = request, .node = node, .id = id};
    return node != consul_self(request) && !consul_is_one_machine(request) &&
           !http_query_has(request->http->query, "node") && consul_is_local_caller(request) &&
           peek_catalog(&lookup, find_on_other_machine) == ERR_OK;
}
