/* Plans where a registry command goes. One client command may become several steps (struct
 * discovery_write_step), in this order:
 *
 *   1. Removing conflicts: another service's instance with the same id, and checks that have the
 *      same ids as the command's checks.
 *   2. The command itself, in one store, or in both stores while the instance's mode is changing.
 *   3. The same command for duplicate registrations: a status override applies to all instances at
 *      the same address and port.
 *
 * Within the replicated state, the command itself removes what conflicts with it. */
#include "catalog/catalog_eureka_marks.h"
#include "discovery/discovery_priv.h"
#include "mem/mem.h"
#include "registry/registry_node_command.h"

enum {
    STEPS_MAX = 256,
    SMALL_BODY_MAX = 64 + REGISTRY_CHECK_ID_MAX + REGISTRY_NOTES_MAX
};

enum err discovery_locate_instance_store(struct table_txn *txn,
                                         const struct registry_instance *instance,
                                         struct discovery_instance_storage *ret_placement)
{
    struct discovery_instance_storage placement = {.mode = REGISTRY_CP};
    enum err err =
        registry_is_outside(instance->node) || registry_is_persistent(instance)
            ? ERR_OK
            : catalog_effective_mode(txn, instance->service, instance->origin, &placement.mode);
    if (err == ERR_OK) {
        err = catalog_where_get(txn, instance->node, instance->id, &placement.storage);
    }
    placement.is_migrating =
        placement.storage.in_both ||
        (placement.storage.source == CATALOG_SOFT) != (placement.mode == REGISTRY_AP);
    *ret_placement = placement;
    return err;
}

/* ---- plan steps ------------------------------------------------------------------------------ */

static struct bytes copy_and_advance(uint8_t **at, struct bytes slice)
{
    uint8_t *begin = *at;
    bytes_copy(begin, slice);
    *at += slice.len;
    return bytes_of(begin, slice.len);
}

struct discovery_write_step *discovery_step_new(const struct discovery_command *command,
                                                enum discovery_step_store_role role,
                                                enum registry_mode map)
{
    struct discovery_write_step *step =
        mem_alloc(sizeof(*step) + command->body.len + command->who.len + command->id.len +
                  command->service.len);
    uint8_t *at = step->bytes;
    step->role = role;
    step->store = map;
    step->command = *command;
    step->command.body = copy_and_advance(&at, command->body);
    step->command.who = copy_and_advance(&at, command->who);
    step->command.id = copy_and_advance(&at, command->id);
    step->command.service = copy_and_advance(&at, command->service);
    return step;
}

void discovery_plan_free_steps(struct discovery_write_plan *plan)
{
    while (plan->steps != NULL) {
        struct discovery_write_step *step = plan->steps;
        plan->steps = step->next;
        mem_free(step);
    }
}

struct write_plan_builder {
    const struct discovery_pending_write *write;
    struct discovery_write_plan *plan;
    struct table_txn *txn;
    bool is_cut_off;
    struct registry_subject subject;
    /* the client's command, with the node and id of its target filled in */
    struct discovery_command command;
    bool is_cp_only; /* the client's command goes only to the replicated state */
    struct discovery_write_step **end;
    size_t count;
};

static enum err add_plan_step(struct write_plan_builder *p, const struct discovery_command *command,
                              enum discovery_step_store_role role, enum registry_mode map)
{
    if (p->count++ == STEPS_MAX) {
        return ERR_TOO_LARGE;
    }
    *p->end = discovery_step_new(command, role, map);
    (*p->end)->is_client_command = command == &p->command;
    p->end = &(*p->end)->next;
    return ERR_OK;
}

/* Adds the steps for an instance that is moving between the stores, and that the leader may be
 * copying right now. The command is applied first to the store that the instance is leaving, so
 * that a later copy includes the change. If the copy was made earlier, the second step finds it in
 * the Raft log. A copy in the AP store may still be in transit; it then loses to the copy that the
 * second step makes. On a partition side without a leader the second step is sufficient, except for
 * a deregistration. */
static enum err add_migration_steps(struct write_plan_builder *p,
                                    const struct discovery_command *command, enum registry_mode to)
{
    if (!p->is_cut_off || command->kind == REGISTRY_CMD_SERVICE_DEREGISTER) {
        const enum registry_mode from = to == REGISTRY_AP ? REGISTRY_CP : REGISTRY_AP;
        TRY(add_plan_step(p, command, DISCOVERY_OLD_STORE, from));
    }
    TRY(add_plan_step(p, command, DISCOVERY_NEW_STORE, to));
    return command->kind == REGISTRY_CMD_SERVICE_REGISTER
               ? add_plan_step(p, command, DISCOVERY_REREGISTER, to)
               : ERR_OK;
}

/* Adds the steps that apply `command` to one instance. For an instance stored in znodes, only a
 * status override is possible; other commands go to the Raft log, which rejects the instance as
 * unknown. */
static enum err add_steps_for_instance(struct write_plan_builder *p,
                                       const struct discovery_command *command,
                                       const struct discovery_instance_storage *placement)
{
    bool overrides_znode =
        placement->storage.source == CATALOG_ZNODE && command->kind == REGISTRY_CMD_MAINTENANCE;
    return placement->is_migrating ? add_migration_steps(p, command, placement->mode)
                                   : add_plan_step(p, command, DISCOVERY_ONLY_STORE,
                                                   overrides_znode ? REGISTRY_AP : placement->mode);
}

static bool stays_in_cp_store(const struct discovery_instance_storage *placement)
{
    return !placement->is_migrating && placement->mode == REGISTRY_CP;
}

/* ---- removing conflicts ---------------------------------------------------------------------- */

/* Adds the steps that remove `instance` or, if `check_id` is not empty, only that check. */
static enum err add_removal_steps(struct write_plan_builder *p,
                                  const struct discovery_instance_storage *placement,
                                  const struct registry_instance *instance, struct bytes check_id)
{
    struct buf body;
    struct discovery_command command = p->command;
    command.node = check_id.len > 0 ? command.node : instance->node;
    buf_init(&body, SMALL_BODY_MAX);
    enum err err = check_id.len > 0
                       ? registry_check_deregister_encode(command.node, check_id, &body)
                       : registry_deregister_encode(command.node, instance->id, &body);
    command.kind =
        check_id.len > 0 ? REGISTRY_CMD_CHECK_DEREGISTER : REGISTRY_CMD_SERVICE_DEREGISTER;
    command.body = buf_bytes(&body);
    command.id = instance->id;
    command.service = instance->service;
    if (err == ERR_OK) {
        err = add_steps_for_instance(p, &command, placement);
    }
    buf_done(&body);
    return err;
}

/* Plans the removal of a conflicting check with this id. Check ids are unique per node, regardless
 * of which store or record holds the check. */
static enum err plan_conflicting_check_removal(void *context, struct bytes check_id)
{
    struct write_plan_builder *p = context;
    struct registry_check check;
    struct registry_instance holder = {.node = 0};
    /* node checks are always CP */
    struct discovery_instance_storage placement = {.mode = REGISTRY_CP};
    enum err err = registry_check_get(p->txn, p->command.node, check_id, &check);
    if (err != ERR_OK || bytes_eq(check.instance_id, p->command.id)) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    if (check.instance_id.len > 0) {
        TRY(registry_instance_on(p->txn, check.node, check.instance_id, &holder));
        TRY(discovery_locate_instance_store(p->txn, &holder, &placement));
    }
    if (p->is_cp_only && stays_in_cp_store(&placement)) {
        return ERR_OK;
    }
    return add_removal_steps(p, &placement, &holder, check_id);
}

/* Plans the removal of a Eureka registration that is DOWN at the address of a new Consul
 * registration, which would inherit that status. A Eureka client reports DOWN when it shuts down.
 * If the client still runs, its next heartbeat fails, and it registers again. */
static enum err plan_leftover_removal(struct write_plan_builder *p)
{
    const struct registry_subject *subject = &p->subject;
    const struct registry_instance fresh = {.service = subject->service,
                                            .node = subject->node,
                                            .address = subject->address,
                                            .port = subject->port};
    struct registry_instance eureka;
    struct catalog_state state;
    struct discovery_instance_storage placement;
    if (subject->origin != REGISTRY_ORIGIN_CONSUL || p->is_cut_off) {
        return ERR_OK;
    }
    TRY(catalog_find_eureka_peer(p->txn, &fresh, &eureka));
    TRY(catalog_state_of(p->txn, &eureka, &state));
    if (eureka.said != REGISTRY_DOWN || state.override != 0) {
        return ERR_OK;
    }
    TRY(discovery_locate_instance_store(p->txn, &eureka, &placement));
    return add_removal_steps(p, &placement, &eureka, bytes_of(NULL, 0));
}

/* ---- the command itself ---------------------------------------------------------------------- */

static enum err add_client_command_steps(struct write_plan_builder *p,
                                         const struct discovery_instance_storage *placement)
{
    p->is_cp_only = stays_in_cp_store(placement);
    TRY(registry_each_command_check_id(p->command.kind, p->command.body,
                                       plan_conflicting_check_removal, p));
    return add_steps_for_instance(p, &p->command, placement);
}

static void record_service_mode_in_plan(struct write_plan_builder *p, struct bytes service,
                                        enum registry_origin origin, enum registry_mode mode)
{
    struct discovery_write_plan *plan = p->plan;
    const bool may_change_mode = origin != REGISTRY_ORIGIN_NACOS;
    plan->service_len = may_change_mode && service.len <= sizeof(plan->service) ? service.len : 0;
    if (plan->service_len > 0) {
        memcpy(plan->service, service.data, service.len);
    }
    plan->origin = origin;
    plan->mode = mode;
}

static enum err plan_registration(struct write_plan_builder *p)
{
    const struct registry_subject *subject = &p->subject;
    struct discovery_instance_storage fresh = {.mode = REGISTRY_CP};
    struct discovery_instance_storage placement = fresh;
    struct registry_instance old;
    enum err err = subject->is_persistent ? ERR_OK
                                          : catalog_effective_mode(p->txn, subject->service,
                                                                   subject->origin, &fresh.mode);
    record_service_mode_in_plan(p, subject->service, subject->origin, fresh.mode);
    if (err == ERR_OK) {
        err = registry_instance_on(p->txn, subject->node, subject->instance_id, &old);
    }
    if (err == ERR_OK) {
        err = discovery_locate_instance_store(p->txn, &old, &placement);
    }
    if (err == ERR_OK && bytes_eq_nocase(old.service, subject->service) &&
        placement.mode == fresh.mode) {
        return add_client_command_steps(p, &placement);
    }
    if (err == ERR_OK && (placement.is_migrating || placement.mode != fresh.mode)) {
        err = add_removal_steps(p, &placement, &old, bytes_of(NULL, 0));
    } else if (err == ERR_NOT_FOUND) {
        err = plan_leftover_removal(p);
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    return add_client_command_steps(p, &fresh);
}

/* True if the maintenance command also applies to `other`, a registration at the same place. */
static bool shares_maintenance(const struct write_plan_builder *p,
                               const struct registry_instance *other)
{
    if (!bytes_eq_nocase(other->service, p->command.service)) {
        return p->write->may_write != NULL && p->write->may_write(p->write->caller, other->service);
    }
    if (other->origin != p->plan->origin) {
        return true;
    }
    /* Clients treat several registrations through the same protocol as separate instances, unless
     * a deployed process has made them all. */
    struct catalog_where where;
    return (other->node != p->command.node || !bytes_eq(other->id, p->command.id)) &&
           catalog_where_get(p->txn, other->node, other->id, &where) == ERR_OK && where.is_deployed;
}

static enum err add_override_step_for_duplicate(void *context,
                                                const struct registry_instance *instance,
                                                enum registry_status status)
{
    (void)status;
    struct write_plan_builder *p = context;
    struct registry_maintenance maintenance = p->subject.maintenance;
    struct discovery_command command = p->command;
    struct discovery_instance_storage placement;
    struct buf body;
    if (!shares_maintenance(p, instance)) {
        return ERR_OK;
    }
    if (p->plan->origin == REGISTRY_ORIGIN_EUREKA &&
        bytes_eq(maintenance.reason, CATALOG_OVERRIDE_UP)) {
        maintenance.enable = false; /* Other protocols express UP by having no override. */
    }
    maintenance.node = command.node = instance->node;
    maintenance.instance_id = command.id = instance->id;
    command.service = instance->service;
    buf_init(&body, SMALL_BODY_MAX);
    enum err err = registry_maintenance_encode(&maintenance, &body);
    command.body = buf_bytes(&body);
    if (err == ERR_OK) {
        err = discovery_locate_instance_store(p->txn, instance, &placement);
    }
    if (err == ERR_OK) {
        err = add_steps_for_instance(p, &command, &placement);
    }
    buf_done(&body);
    return err;
}

/* Finds the instance that a command refers to. Not used for service registrations. */
static enum err find_target_instance(struct table_txn *txn, const struct registry_subject *subject,
                                     struct registry_instance *ret_instance)
{
    struct registry_check check;
    if (subject->check_id.len == 0 && subject->node > NODE_ID_MAX) {
        return registry_instance_on(txn, subject->node, subject->instance_id, ret_instance);
    }
    if (subject->check_id.len == 0) {
        return registry_instance_find(txn, subject->node, subject->instance_id, ret_instance);
    }
    TRY(registry_check_find(txn, subject->node, subject->check_id, &check));
    return registry_instance_on(txn, check.node, check.instance_id, ret_instance);
}

static enum err build_write_plan(void *context, struct table_txn *txn)
{
    struct write_plan_builder *p = context;
    struct registry_instance instance;
    struct discovery_instance_storage placement = {.mode = REGISTRY_CP};
    p->txn = txn;
    if (p->command.kind == REGISTRY_CMD_SERVICE_REGISTER) {
        return plan_registration(p);
    }
    enum err err = find_target_instance(txn, &p->subject, &instance);
    if (err == ERR_OK && instance.node != p->subject.node &&
        registry_is_pinned_to_node(p->command.kind, p->command.body)) {
        err = ERR_NOT_FOUND; /* The instance has the same id, but is on another node. */
    }
    if (err == ERR_NOT_FOUND || err == ERR_CONFLICT) {
        /* Send the command to the Raft log: it concerns a node, or else the log has newer state or
         * will reject the command. */
        return p->command.id.len == 0 ? add_client_command_steps(p, &placement)
                                      : add_steps_for_instance(p, &p->command, &placement);
    }
    TRY(err);
    TRY(discovery_locate_instance_store(txn, &instance, &placement));
    p->command.node = instance.node;
    p->command.id = instance.id;
    p->command.service = instance.service;
    record_service_mode_in_plan(p, instance.service, instance.origin, placement.mode);
    TRY(add_client_command_steps(p, &placement));
    return p->command.kind == REGISTRY_CMD_MAINTENANCE
               ? catalog_process_peers(txn, &instance, add_override_step_for_duplicate, p)
               : ERR_OK;
}

enum err discovery_plan_write(struct node_edge *edge, const struct discovery_command *command,
                              const struct discovery_pending_write *write,
                              struct discovery_write_plan *plan)
{
    struct write_plan_builder p = {.plan = plan,
                                   .write = write,
                                   .is_cut_off = node_is_cut_off(node_edge_node(edge)),
                                   .command = *command,
                                   .end = &plan->steps};
    TRY(registry_subject_of(command->kind, command->body, &p.subject));
    p.command.node = p.subject.node;
    p.command.id = p.subject.instance_id;
    p.command.service = p.subject.service;
    enum err err = node_peek(edge, CATALOG_GROUP, build_write_plan, &p);
    for (const struct discovery_write_step *step = plan->steps; step != NULL; step = step->next) {
        if (err == ERR_OK && p.is_cut_off && step->store == REGISTRY_CP) {
            err = ERR_NO_LEADER;
        }
    }
    return err;
}
