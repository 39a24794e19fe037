/* Implements the catalog's reads: members, addresses, duplicate registrations and instance
 * states. */
#include "catalog/catalog.h"

#include "catalog/catalog_eureka_marks.h"
#include "catalog/catalog_instance_key.h"
#include "catalog/catalog_priv.h"

enum err catalog_member(struct table_txn *txn, uint32_t node, struct member *ret_member)
{
    if (node <= MEMBER_COUNT_MAX || registry_is_outside(node)) {
        return external_node_any_get(txn, node, ret_member);
    }
    *ret_member = (struct member){
        .node = node,
        .state = MEMBER_ALIVE,
        .name =
            node == CATALOG_ZOOKEEPER_NODE ? BYTES_LITERAL("zookeeper") : BYTES_LITERAL("eureka"),
        .create_index = 1,
        .modify_index = 1,
    };
    return ERR_OK;
}

enum err catalog_address(struct table_txn *txn, const struct registry_instance *instance,
                         struct bytes *ret_address)
{
    struct member member;
    *ret_address = instance->address;
    if (instance->address.len > 0) {
        return ERR_OK;
    }
    enum err err = catalog_member(txn, instance->node, &member);
    if (err == ERR_OK) {
        *ret_address = member_host(&member);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err catalog_mode_for(struct table_txn *txn, struct bytes service, enum registry_origin origin,
                          enum registry_mode *ret_mode)
{
    enum registry_mode mode = REGISTRY_MODE_NONE;
    enum err err = registry_mode_get(txn, service, &mode);
    if (origin == REGISTRY_ORIGIN_FLEET) {
        mode = REGISTRY_AP;
    } else if (origin == REGISTRY_ORIGIN_ZOOKEEPER || mode == REGISTRY_MODE_NONE) {
        mode = origin == REGISTRY_ORIGIN_EUREKA ? REGISTRY_AP : REGISTRY_CP;
    }
    *ret_mode = mode;
    return err;
}

/* ---- duplicate registrations ----------------------------------------------------------------- */

struct showing {
    struct table_txn *txn;
    const struct catalog_ask *ask;
    enum registry_origin by;
    const struct registry_instance *instance;
    bool is_first;
    bool has_shown;
};

/* Visitor for the instances at one address. Returns ERR_EXISTS if `placed` is shown instead of
 * showing->instance. */
static enum err give_way(void *context, const struct catalog_placed *placed)
{
    struct showing *showing = context;
    bool is_itself =
        placed->node == showing->instance->node && bytes_eq(placed->id, showing->instance->id);
    bool hides = !is_itself && (showing->is_first || placed->origin == showing->by);
    showing->is_first = false;
    return hides ? ERR_EXISTS : ERR_OK;
}

/* Returns ERR_EXISTS if a duplicate registration hides the instance. */
static enum err find_hider(struct showing *showing, const struct registry_instance *instance)
{
    showing->instance = instance;
    showing->is_first = true;
    return instance->origin == showing->by
               ? ERR_OK
               : catalog_place_each(showing->txn, instance, give_way, showing);
}

static enum err show_unless_double(void *context, const struct registry_instance *instance,
                                   enum registry_status status)
{
    struct showing *showing = context;
    enum err err = find_hider(showing, instance);
    if (err != ERR_OK) {
        return err == ERR_EXISTS ? ERR_OK : err;
    }
    showing->has_shown = true;
    return showing->ask->visit(showing->ask->context, instance, status);
}

enum err catalog_is_shown(struct table_txn *txn, const struct registry_instance *instance,
                          bool *ret_shown)
{
    struct showing showing = {.txn = txn, .by = REGISTRY_ORIGIN_CONSUL};
    enum err err = find_hider(&showing, instance);
    *ret_shown = err == ERR_OK;
    return err == ERR_EXISTS ? ERR_OK : err;
}

static struct showing showing_of(struct table_txn *txn, const struct catalog_ask *ask)
{
    return (struct showing){
        .txn = txn, .ask = ask, .by = ask->by != 0 ? ask->by : REGISTRY_ORIGIN_CONSUL};
}

enum err catalog_instances(struct table_txn *txn, const struct catalog_ask *ask)
{
    struct showing showing = showing_of(txn, ask);
    return registry_service_instances(txn, ask->service, false, show_unless_double, &showing);
}

enum err catalog_all_instances(struct table_txn *txn, const struct catalog_ask *ask)
{
    struct showing showing = showing_of(txn, ask);
    return registry_instances(txn, show_unless_double, &showing);
}

enum err catalog_instance_key_shown(struct table_txn *txn,
                                    const struct catalog_instance_key *instance_key,
                                    const struct catalog_ask *ask)
{
    struct showing showing = showing_of(txn, ask);
    enum err err = catalog_instance_key_visit(txn, instance_key, show_unless_double, &showing);
    return err == ERR_OK && !showing.has_shown ? ERR_NOT_FOUND : err;
}

struct doubles {
    struct table_txn *txn;
    registry_instance_fn *visit;
    void *context;
};

static enum err visit_double(void *context, const struct catalog_placed *placed)
{
    const struct doubles *doubles = context;
    struct registry_instance instance;
    enum registry_status status = REGISTRY_CRITICAL;
    TRY(registry_instance_on(doubles->txn, placed->node, placed->id, &instance));
    TRY(registry_instance_status(doubles->txn, &instance, &status));
    return doubles->visit(doubles->context, &instance, status);
}

enum err catalog_doubles(struct table_txn *txn, const struct registry_instance *instance,
                         registry_instance_fn *visit, void *context)
{
    struct doubles doubles = {txn, visit, context};
    return catalog_place_each(txn, instance, visit_double, &doubles);
}

/* ---- states ---------------------------------------------------------------------------------- */

bool catalog_is_remark(const struct registry_check *check, struct bytes name)
{
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    return check->type == REGISTRY_CHECK_NONE && bytes_eq(check->name, name) &&
           bytes_eq(check->id, registry_named_id(name, check->instance_id, id));
}

/* Returns ERR_EXISTS if this instance check has no node to run it, or is the synthetic check that
 * says that no live node is on the instance's machine. */
static enum err find_neglect(void *context, const struct registry_check *check)
{
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    (void)context;
    if (check->instance_id.len == 0) {
        return ERR_OK;
    }
    if (check->type != REGISTRY_CHECK_NONE) {
        return check->owner == 0 ? ERR_EXISTS : ERR_OK;
    }
    const bool tells =
        check->status == REGISTRY_CRITICAL &&
        bytes_eq(check->id, registry_named_id(CATALOG_NODE_CHECK, check->instance_id, id));
    return tells ? ERR_EXISTS : ERR_OK;
}

enum err catalog_is_watched(struct table_txn *txn, const struct registry_instance *instance,
                            bool *ret_watched)
{
    /* If the instance is not registered, it represents the node itself. */
    struct registry_instance registered;
    enum err err =
        registry_instance_get(txn, instance->service, instance->node, instance->id, &registered);
    if (err == ERR_OK) {
        err = registry_instance_checks(txn, instance, find_neglect, NULL);
    }
    *ret_watched = err == ERR_OK;
    return err == ERR_EXISTS || err == ERR_NOT_FOUND ? ERR_OK : err;
}

struct weighing {
    const struct registry_instance *instance;
    enum registry_state override;
    bool fails; /* a check fails, other than the check that holds the self-reported state */
};

static enum err weigh_check(void *context, const struct registry_check *check)
{
    struct weighing *w = context;
    if (registry_is_maintenance(check->id) || bytes_eq(check->id, REGISTRY_NODE_MAINTENANCE)) {
        if (!registry_state_parse(check->notes, &w->override) || w->override == REGISTRY_UP) {
            w->override = REGISTRY_OUT_OF_SERVICE;
        }
    } else if (w->instance->origin != REGISTRY_ORIGIN_EUREKA ||
               !bytes_has_prefix(check->id, BYTES_LITERAL("eureka:"))) {
        /* The five states have no "warning", so an ejection counts as a failure: it must keep
         * clients away. */
        w->fails = w->fails || check->status == REGISTRY_CRITICAL ||
                   catalog_is_remark(check, CATALOG_EJECTED);
    } else if (w->override == 0 && bytes_eq(check->notes, CATALOG_OVERRIDE_UP)) {
        w->override = REGISTRY_UP;
    }
    return ERR_OK;
}

/* Uses Eureka's precedence: first a self-reported DOWN or STARTING, then an operator's override,
 * then any other self-reported state. */
enum err catalog_state_of(struct table_txn *txn, const struct registry_instance *instance,
                          struct catalog_state *ret_state)
{
    struct weighing w = {.instance = instance};
    struct catalog_where where = {.lease = CATALOG_LEASE_RUNS};
    enum err err = registry_instance_checks(txn, instance, weigh_check, &w);
    if (err == ERR_OK) {
        err = instance->origin == REGISTRY_ORIGIN_EUREKA
                  ? catalog_where_get(txn, instance->node, instance->id, &where)
                  : ERR_OK;
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    enum registry_state state = where.lease == CATALOG_LEASE_ENDED ? REGISTRY_DOWN : instance->said;
    if (w.override != 0 && state != REGISTRY_DOWN && state != REGISTRY_STARTING) {
        state = w.override;
    }
    if (state == REGISTRY_UP && w.fails) {
        state = REGISTRY_DOWN;
    }
    *ret_state = (struct catalog_state){
        .state = state, .override = w.override, .kept = where.lease == CATALOG_LEASE_KEPT};
    return ERR_OK;
}
