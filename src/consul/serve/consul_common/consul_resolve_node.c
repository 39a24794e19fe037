/* Determines which node a Consul request refers to when it gives only a service or check ID, and
 * checks the caller's permission.
 *
 * An ID is unique only within its node, and clients may connect through a load balancer. So the ID
 * is resolved in this order:
 *   1. the node that received the request, if it has the ID;
 *   2. the only node that has the ID;
 *   3. the node whose instance has the caller's address.
 * Otherwise the caller must send the request to the right node, or identify the instance with
 * ?node=NAME and ?service=NAME.
 *
 * Under `flotilla consul agent` an ID always refers to the receiving node, as in Consul. The same
 * holds for an ID that this node had recently, unless the instance on another node is the same
 * process: it has the former instance's address and port, or the request comes from its address. */
#include "consul_common/consul_common.h"
#include "consul_common/consul_state.h"
#include "registry/registry_entry.h"
#include "web/web_params.h"

enum {
    NAMES_MAX = 512 /* bytes */
};

static struct node_call catalog_call(const struct web_ask *ask)
{
    struct node_call call = web_call(ask->http);
    call.group = CATALOG_GROUP;
    return call;
}

static const struct consul *consul_of(const struct web_ask *ask)
{
    return CONTAINER_OF(ask->frontend, struct consul, frontend);
}

static bool names_node(const struct web_ask *ask)
{
    struct bytes name;
    return web_param(ask, "node", &name) && name.len > 0;
}

bool consul_id_is_portable(const struct web_ask *ask, struct bytes id, bool of_check)
{
    return !consul_of(ask)->is_agent && consul_agent_of(ask->http).len == 0 && !names_node(ask) &&
           consul_former_id_find(&consul_of(ask)->former_ids, id, of_check) == NULL;
}

/* True if `instance` is an instance that this node had recently and that was registered again
 * through another node. */
static bool has_moved_from_here(const struct web_ask *ask, const struct registry_instance *instance)
{
    const struct consul_former_id *former =
        consul_former_id_find(&consul_of(ask)->former_ids, instance->id, false);
    return former != NULL && former->address_hash != 0 &&
           former->address_hash == registry_address_hash(instance) &&
           (consul_is_one_machine(ask) || !text_is_this_machine(instance->address));
}

struct looking {
    const struct web_ask *ask;
    struct table_txn *txn;
    struct bytes id;
    bool of_check;
    bool is_former;      /* this node had the ID recently */
    struct bytes caller; /* the caller's address; empty if it is not used to choose a node */
    uint32_t node;       /* the last node that matched */
    uint32_t count;      /* number of nodes that matched */
    char names[NAMES_MAX];
};

/* Finds the instance with the requested ID on `node`, or the instance of the check with that ID.
 * Returns ERR_NOT_FOUND if the node does not have the ID. */
static enum err find_on(const struct looking *l, uint32_t node, struct registry_instance *ret_found)
{
    struct registry_check check;
    if (!l->of_check) {
        enum err err = registry_instance_find(l->txn, node, l->id, ret_found);
        return err == ERR_CONFLICT || (err == ERR_OK && ret_found->node != node) ? ERR_NOT_FOUND
                                                                                 : err;
    }
    TRY(registry_check_get(l->txn, node, l->id, &check));
    if (check.instance_id.len > 0) {
        return registry_instance_get(l->txn, check.service, node, check.instance_id, ret_found);
    }
    *ret_found = (struct registry_instance){.node = node};
    return ERR_OK;
}

static enum err look_at(void *context, const struct member *member)
{
    struct looking *l = context;
    struct registry_instance found;
    struct bytes address = {NULL, 0};
    enum err err = find_on(l, member->node, &found);
    if (err == ERR_OK) {
        err = catalog_address(l->txn, &found, &address);
    }
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    if ((l->caller.len > 0 && bytes_eq_nocase(address, l->caller)) ||
        (l->is_former && has_moved_from_here(l->ask, &found))) {
        l->node = member->node;
        l->count++;
    }
    size_t used = strlen(l->names);
    (void)snprintf(l->names + used, sizeof(l->names) - used, "%s%.*s", used > 0 ? ", " : "",
                   BYTES_PRINT(member->name));
    return ERR_OK;
}

/* Sets `search->caller` to the caller's address. A caller on loopback is on this node's machine, so
 * it gets this node's address. */
static enum err take_caller(struct looking *l, char text[NET_IP_TEXT_MAX])
{
    struct member self;
    struct net_addr peer = http_request_peer(l->ask->http);
    if (peer.len > 0 && !net_addr_is_loopback(&peer)) {
        l->caller = bytes_of_str(net_ip_format(&peer, text));
        return ERR_OK;
    }
    if (l->is_former) {
        return ERR_OK; /* a local caller means the removed instance */
    }
    enum err err = member_get(l->txn, consul_self(l->ask), &self);
    l->caller = err == ERR_OK ? member_host(&self) : l->caller;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

struct whose_read {
    struct node_reading reading;
    struct looking looking;
    enum err err;
};

static void on_read(struct node_reading *reading, enum err err,
                    const struct node_snapshot *snapshot)
{
    struct whose_read *read = CONTAINER_OF(reading, struct whose_read, reading);
    struct looking *l = &read->looking;
    char caller[NET_IP_TEXT_MAX];
    read->err = err;
    if (err != ERR_OK) {
        return;
    }
    uint32_t self = consul_self(l->ask);
    struct registry_instance instance;
    struct registry_check check;
    l->txn = snapshot->txn;
    err = l->of_check ? registry_check_find(l->txn, self, l->id, &check)
                      : registry_instance_find(l->txn, self, l->id, &instance);
    uint32_t found = self;
    if (err == ERR_OK) {
        found = l->of_check ? check.node : instance.node;
    }
    l->is_former = !consul_id_is_portable(l->ask, l->id, l->of_check);
    if (err != ERR_CONFLICT && (found == self || !l->is_former)) {
        l->node = found;
        l->count = 1;
        return;
    }
    read->err = take_caller(l, caller);
    if (read->err == ERR_OK) {
        read->err = member_each_row(l->txn, look_at, l);
    }
    if (l->is_former && l->count != 1) {
        l->node = self;
        l->count = 1;
    }
}

struct named_instance {
    struct bytes service;
    struct bytes node;
    struct bytes id;
    uint32_t number; /* the number of the instance's node */
};

static enum err find_named(void *context, struct table_txn *txn)
{
    struct named_instance *named = context;
    struct registry_instance instance;
    struct member member;
    enum err err = external_node_any_find(txn, named->node, &member);
    if (err == ERR_OK) {
        err = registry_instance_get(txn, named->service, member.node, named->id, &instance);
    }
    if (err == ERR_NOT_FOUND && bytes_eq_str(named->node, "eureka")) {
        err = catalog_eureka_get(txn, named->service, named->id, &instance);
    }
    named->number = err == ERR_OK ? instance.node : 0;
    return err;
}

/* Returns the node of the instance selected by ?service, ?node and `id`, or 0 if the request was
 * rejected. */
static uint32_t node_of_named(const struct web_ask *ask, struct bytes id)
{
    struct named_instance named = {.id = id};
    if (!web_params_text(ask, "service", SIZE_MAX, &named.service) ||
        !web_params_text(ask, "node", SIZE_MAX, &named.node) ||
        web_refuse_access(ask, ACCESS_SERVICE, ACCESS_READ, named.service)) {
        return 0;
    }
    enum err err = node_peek(ask->frontend->web->edge, CATALOG_GROUP, find_named, &named);
    if (err == ERR_NOT_FOUND) {
        web_refuse(ask->frontend, ask->http, err, "Service \"%.*s\" has no ID \"%.*s\" on \"%.*s\"",
                   BYTES_PRINT(named.service), BYTES_PRINT(id), BYTES_PRINT(named.node));
    } else if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, NULL);
    }
    return named.number;
}

static enum err find_named_node(void *context, struct table_txn *txn)
{
    struct named_instance *named = context;
    struct member member;
    enum err err = external_node_any_find(txn, named->node, &member);
    named->number = err == ERR_OK ? member.node : CONSUL_NO_NODE;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Returns the number of the node selected by ?node, or 0 if the request was rejected. */
static uint32_t node_by_name(const struct web_ask *ask)
{
    struct named_instance named = {.number = 0};
    if (!web_params_text(ask, "node", SIZE_MAX, &named.node)) {
        return 0;
    }
    enum err err = node_peek(ask->frontend->web->edge, CATALOG_GROUP, find_named_node, &named);
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, NULL);
        return 0;
    }
    return named.number;
}

uint32_t consul_node_of(const struct web_ask *ask, struct bytes id, bool of_check)
{
    if (!of_check && http_query_has(ask->http->query, "service") &&
        http_query_has(ask->http->query, "node")) {
        return node_of_named(ask, id);
    }
    if (names_node(ask)) {
        return node_by_name(ask);
    }
    if (consul_agent_of(ask->http).len > 0) {
        return consul_agent_node_of(ask, id, of_check ? CONSUL_ID_OF_CHECK : CONSUL_ID_OF_SERVICE);
    }
    if (consul_of(ask)->is_agent) {
        return consul_self(ask);
    }
    struct whose_read read = {
        .reading = {.done = on_read},
        .looking = {.ask = ask, .id = id, .of_check = of_check},
    };
    struct node_call call = catalog_call(ask);
    enum err err = node_read(ask->frontend->web->edge, &call, NODE_STALE, &read.reading);
    if (err == ERR_OK) {
        err = read.err;
    }
    if (err == ERR_OK && read.looking.count == 1) {
        return read.looking.node;
    }
    if (err == ERR_OK) {
        web_refuse(ask->frontend, ask->http, ERR_CONFLICT,
                   "%s ID \"%.*s\" is registered on %s: send the request to the intended node",
                   of_check ? "Check" : "Service", BYTES_PRINT(id), read.looking.names);
    } else {
        web_refuse(ask->frontend, ask->http, err, NULL);
    }
    return 0;
}

/* ---- authorization --------------------------------------------------------------------------- */

struct owner_read {
    struct node_reading reading;
    const struct web_ask *ask;
    uint32_t node;
    struct bytes id;
    bool of_check;
    enum access_resource resource;
    struct bytes name; /* name of the owning service or node, in the request's arena */
    enum err err;
};

/* Copies `name` into the request's arena, so that it outlives the read transaction. */
static void keep_name(struct owner_read *read, struct bytes name)
{
    const uint8_t *copy = arena_dup(read->ask->http->arena, name);
    read->name = bytes_of(copy, copy == NULL ? 0 : name.len);
    read->err = copy == NULL ? ERR_FULL : ERR_OK;
}

/* Records the service or node whose ACL rules apply to the check. */
static enum err keep_owner(struct owner_read *read, struct table_txn *txn,
                           const struct registry_check *check)
{
    struct member member;
    if (check->instance_id.len > 0) {
        keep_name(read, check->service);
        return ERR_OK;
    }
    read->resource = ACCESS_NODE;
    enum err err = external_node_any_get(txn, check->node, &member);
    if (err == ERR_OK) {
        keep_name(read, member.name);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static bool is_meant(const struct owner_read *read, uint32_t node)
{
    return node == read->node || consul_id_is_portable(read->ask, read->id, read->of_check);
}

static enum err owner_of_check(struct owner_read *read, struct table_txn *txn)
{
    struct registry_check check;
    enum err err = registry_check_find(txn, read->node, read->id, &check);
    if (err == ERR_OK && !is_meant(read, check.node)) {
        return ERR_NOT_FOUND;
    }
    TRY(err);
    return keep_owner(read, txn, &check);
}

static void on_owner_read(struct node_reading *reading, enum err err,
                          const struct node_snapshot *snapshot)
{
    struct owner_read *read = CONTAINER_OF(reading, struct owner_read, reading);
    struct registry_instance instance;
    if (err == ERR_OK && read->of_check) {
        err = owner_of_check(read, snapshot->txn);
    } else if (err == ERR_OK) {
        err = registry_instance_find(snapshot->txn, read->node, read->id, &instance);
        if (err == ERR_OK && !is_meant(read, instance.node)) {
            err = ERR_NOT_FOUND;
        }
        if (err == ERR_OK) {
            keep_name(read, instance.service);
        }
    }
    if (err != ERR_OK) {
        read->err = err;
    }
}

static void on_replaced_read(struct node_reading *reading, enum err err,
                             const struct node_snapshot *snapshot)
{
    struct owner_read *read = CONTAINER_OF(reading, struct owner_read, reading);
    struct registry_instance instance;
    if (err == ERR_OK) {
        err = registry_instance_find(snapshot->txn, read->node, read->id, &instance);
    }
    if (err == ERR_OK && instance.node == read->node) {
        keep_name(read, instance.service);
    }
    read->err = err == ERR_NOT_FOUND || err == ERR_CONFLICT ? ERR_OK : err;
}

bool consul_refuse_id(const struct web_ask *ask, uint32_t node, struct bytes id, bool of_check,
                      enum access_level need)
{
    struct owner_read read = {.reading = {.done = on_owner_read},
                              .ask = ask,
                              .node = node,
                              .id = id,
                              .of_check = of_check,
                              .resource = ACCESS_SERVICE};
    struct node_call call = catalog_call(ask);
    if (!web_asks(ask)) {
        return false;
    }
    enum err err = node_read(ask->frontend->web->edge, &call, NODE_STALE, &read.reading);
    if (err == ERR_OK) {
        err = read.err;
    }
    if (err == ERR_NOT_FOUND && !ask->caught_up && ask->route != NULL) {
        web_catch_up(ask);
        return true;
    }
    if (err == ERR_NOT_FOUND || err == ERR_CONFLICT) {
        return false; /* the ID is unknown or ambiguous, so the request will have no effect */
    }
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, NULL);
        return true;
    }
    return web_refuse_access(ask, read.resource, need, read.name);
}

/* A new instance replaces the instance with the same ID on its node, so the caller needs permission
 * for both services. */
bool consul_refuse_registration(const struct web_ask *ask, const struct registry_instance *instance)
{
    struct owner_read read = {.reading = {.done = on_replaced_read},
                              .ask = ask,
                              .node = instance->node,
                              .id = instance->id};
    struct node_call call = catalog_call(ask);
    if (!web_asks(ask)) {
        return false;
    }
    enum err err = node_read(ask->frontend->web->edge, &call, NODE_STALE, &read.reading);
    if (err == ERR_OK) {
        err = read.err;
    }
    if (err != ERR_OK) {
        web_refuse(ask->frontend, ask->http, err, NULL);
        return true;
    }
    return web_refuse_access(ask, ACCESS_SERVICE, ACCESS_WRITE, instance->service) ||
           (read.name.len > 0 && web_refuse_access(ask, ACCESS_SERVICE, ACCESS_WRITE, read.name));
}

static void on_replaced_check(struct node_reading *reading, enum err err,
                              const struct node_snapshot *snapshot)
{
    struct owner_read *read = CONTAINER_OF(reading, struct owner_read, reading);
    struct registry_check check;
    if (err == ERR_OK) {
        err = registry_check_get(snapshot->txn, read->node, read->id, &check);
    }
    if (err == ERR_OK) {
        err = keep_owner(read, snapshot->txn, &check);
    }
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        read->err = err;
    }
}

bool consul_refuse_checks(const struct web_ask *ask, uint32_t node, struct bytes instance_id,
                          const struct registry_check *checks, uint32_t count)
{
    struct node_call call = catalog_call(ask);
    for (uint32_t i = 0; i < count && web_asks(ask); i++) {
        uint8_t text[REGISTRY_CHECK_ID_MAX];
        struct owner_read read = {.reading = {.done = on_replaced_check},
                                  .ask = ask,
                                  .node = node,
                                  .id = checks[i].id,
                                  .resource = ACCESS_SERVICE};
        if (read.id.len == 0) {
            read.id = registry_generated_id(instance_id, i + 1, count, text);
        }
        enum err err = node_read(ask->frontend->web->edge, &call, NODE_STALE, &read.reading);
        if (err == ERR_OK) {
            err = read.err;
        }
        if (err != ERR_OK) {
            web_refuse(ask->frontend, ask->http, err, NULL);
            return true;
        }
        if (read.name.len > 0 && web_refuse_access(ask, read.resource, ACCESS_WRITE, read.name)) {
            return true;
        }
    }
    return false;
}

void consul_lend_token(const struct web_ask *ask, struct registry_check *checks, uint32_t count)
{
    const struct access_holder *who = web_caller(ask->http);
    for (uint32_t i = 0; who != NULL && i < count; i++) {
        if (checks[i].type == REGISTRY_CHECK_ALIAS) {
            checks[i].def.alias_token = bytes_of(who->id.bytes, sizeof(who->id.bytes));
        }
    }
}

bool consul_shows_check(const struct consul_read *read, struct table_txn *txn,
                        const struct registry_check *check)
{
    struct member member;
    if (!web_asks(&read->ask)) {
        return true;
    }
    if (check->instance_id.len > 0) {
        return consul_shows_service(read, check->service);
    }
    return external_node_any_get(txn, check->node, &member) == ERR_OK &&
           consul_shows_node(read, &member);
}
