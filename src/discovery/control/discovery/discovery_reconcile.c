/* Runs the leader's reconciliation rounds. A round proceeds in small steps, first over all
 * instances and then over all records of the AP store.
 *
 *   mode   the instance is in      next step
 *   CP     the AP store            propose its registration
 *   CP     both stores             remove its AP record
 *   AP     the replicated state    write its AP record
 *   AP     both stores             propose its removal from the replicated state
 *
 * So an instance is always in at least one store, and a new leader continues where the previous
 * leader stopped. A round begins when a mode, a member or the leader changes, and twice a minute.
 * It starts with a consistent read, because a node that has just started may become leader before
 * it has applied its log.
 *
 * A node that does not yet know that a service is CP still accepts AP writes for it. So nothing is
 * copied to the replicated state until every member has reported that it has applied the log up to
 * the mode change, and everything that it wrote before then has arrived here
 * (ap_store_set_own_log_position). */
#include "check/check.h"
#include "discovery/discovery_priv.h"
#include "level/level.h"
#include "log/log.h"
#include "mem/mem.h"
#include "registry/registry_bridge.h"
#include "text/text.h"

#define ROUND_EVERY CLK_S(30)
#define ROUND_SOON  CLK_MS(200)
#define HOLD_EVERY  CLK_MS(50)
#define STEP_EVERY  CLK_MS(5)
/* How long to wait after a start or a partition before deleting orphaned records. During that time,
 * records arrive in any order and before the catalog has them. */
#define RECORDS_SETTLING CLK_S(10)
/* The minimum age of a record before it can be deleted as an orphan. A record may arrive before the
 * registration that it refers to. */
#define RECORD_GRACE CLK_S(30)

enum {
    STEP_RECORDS = 256
};

#define MOVER BYTES_LITERAL("system:mode")

struct reconcile_context {
    struct discovery *discovery;
    struct table_txn *txn;
    const struct registry_instance *instance;
    struct bytes key; /* key of the instance's record in the AP store */
    struct buf entry;
    struct buf value;
};

static void request_reconcile_round(struct discovery *d);

/* ---- waiting for all members to apply a mode change ------------------------------------------ */

static enum err read_applied_index(void *context, struct table_txn *replicated)
{
    return table_applied(replicated, context);
}

/* Returns the last applied log index of the replicated state, or 0 if it cannot be read. */
static uint64_t applied_index(const struct discovery *d)
{
    uint64_t index = 0;
    return node_peek(d->edge, 0, read_applied_index, &index) == ERR_OK ? index : 0;
}

void discovery_tend_tick(struct discovery *d)
{
    ap_store_set_own_log_position(gossip_ap_store(d->gossip), applied_index(d));
    if (loop_now(d->loop) >= d->ageing_at) {
        d->ageing_at = loop_now(d->loop) + RECORD_GRACE;
        d->aged = d->ageing;
        d->ageing = ap_store_end_cursor(gossip_ap_store(d->gossip));
    }
}

static bool all_members_applied_modes(const struct discovery *d)
{
    return d->modes_index != 0 &&
           ap_store_find_lagging_member(gossip_ap_store(d->gossip), d->modes_index) == 0;
}

static void poll_until_members_applied_modes(struct loop_timer *timer)
{
    struct discovery *d = CONTAINER_OF(timer, struct discovery, mode_wait_timer);
    const struct ap_store *map = gossip_ap_store(d->gossip);
    const uint32_t member = ap_store_find_lagging_member(map, d->modes_index);
    if (member == 0 || !node_is_leader(d->node)) {
        d->has_logged_wait = false;
        request_reconcile_round(d);
        return;
    }
    if (!d->has_logged_wait && ap_store_reachability(map, member) > AP_REACHABLE) {
        d->has_logged_wait = true;
        log_event(LOG_MODE_WAITS, "peer=%u", member);
    }
    loop_timer_after(d->loop, timer, HOLD_EVERY, poll_until_members_applied_modes);
}

/* ---- instances ------------------------------------------------------------------------------- */

/* Encodes the command that registers an AP instance in the replicated state. It includes the
 * current health of the checks, because they get a new epoch, to which the old health records do
 * not apply. */
static enum err encode_registration(struct reconcile_context *t, struct bytes held)
{
    struct registry_instance_with_checks entry;
    struct registry_check shown;
    struct registry_check *checks = mem_alloc_array(REGISTRY_CHECKS_MAX + 1, sizeof(*checks));
    struct registry_register reg = {
        .level = node_level(t->discovery->node), .instance = &entry.instance, .checks = checks};
    enum err err = registry_entry_decode(held, &entry);
    /* A Eureka instance may have been given another pseudo node number. */
    entry.instance.node = t->instance->node;
    while (err == ERR_OK && reg.check_count <= REGISTRY_CHECKS_MAX &&
           registry_entry_next_check(&entry, &checks[reg.check_count])) {
        struct registry_check *check = &checks[reg.check_count++];
        if (registry_check_get(t->txn, check->node, check->id, &shown) == ERR_OK) {
            check->status = shown.status;
            check->output = shown.output;
        }
    }
    buf_clear(&t->value);
    if (err == ERR_OK) {
        err = registry_register_encode(&reg, &t->value);
    }
    mem_free(checks);
    return err;
}

/* Returns ERR_EXISTS if `other` is the same instance, registered through another node after the
 * service became CP. Copying the old AP record would move the instance back (rule 2 in
 * registry.h). */
static enum err find_newer_cp_registration(void *context, const struct registry_instance *other,
                                           enum registry_status status)
{
    (void)status;
    const struct reconcile_context *t = context;
    struct catalog_where where = {.source = CATALOG_SOFT};
    bool is_twin = other->origin == t->instance->origin && bytes_eq(other->id, t->instance->id) &&
                   other->address.len > 0 && !text_is_this_machine(other->address) &&
                   !(registry_is_bridge_address(other->address) &&
                     node_level(t->discovery->node) >= LEVEL_FOURTH) &&
                   bytes_eq_nocase(other->address, t->instance->address);
    enum err err = is_twin ? catalog_where_get(t->txn, other->node, other->id, &where) : ERR_OK;
    return err == ERR_OK && where.source == CATALOG_STRONG ? ERR_EXISTS : err;
}

static enum err copy_instance_to_cp_store(struct reconcile_context *t)
{
    struct discovery *d = t->discovery;
    const struct soft_record *record = ap_store_get(gossip_ap_store(d->gossip), t->key);
    if (record == NULL) {
        return ERR_NOT_FOUND;
    }
    if (catalog_doubles(t->txn, t->instance, find_newer_cp_registration, t) == ERR_EXISTS) {
        return ap_store_remove(gossip_ap_store(d->gossip), gossip_read_clocks(d->gossip), t->key);
    }
    if (!all_members_applied_modes(d)) {
        loop_timer_after(d->loop, &d->mode_wait_timer, HOLD_EVERY,
                         poll_until_members_applied_modes);
        return ERR_INCOMPLETE;
    }
    TRY(encode_registration(t, catalog_instance_record_parse(record->value).entry));
    discovery_propose(d, MOVER, REGISTRY_CMD_SERVICE_REGISTER, buf_bytes(&t->value));
    return ERR_OK;
}

static enum err copy_instance_to_ap_store(void *context, struct table_txn *replicated)
{
    struct reconcile_context *t = context;
    struct gossip *gossip = t->discovery->gossip;
    if (ap_store_get(gossip_ap_store(gossip), t->key) != NULL) {
        return ERR_OK; /* The catalog is behind, and the existing record may be a client's write. */
    }
    TRY(registry_entry_encode_from_table(replicated, t->instance->node, t->instance->id,
                                         &t->entry));
    const struct catalog_ap_instance_value held = {MOVER, buf_bytes(&t->entry)};
    TRY(catalog_instance_record_encode(&held, &t->value));
    const struct ap_write_request write = {t->key, buf_bytes(&t->value), t->instance->lease_ms};
    return ap_store_put_keeping_stamp(gossip_ap_store(gossip), gossip_read_clocks(gossip), &write);
}

static enum err remove_from_cp_store(struct reconcile_context *t)
{
    if (ap_store_get(gossip_ap_store(t->discovery->gossip), t->key) == NULL) {
        return ERR_OK; /* The catalog is behind; decide in the next round. */
    }
    buf_clear(&t->value);
    TRY(registry_deregister_here_encode(t->instance->node, t->instance->id, &t->value));
    discovery_propose(t->discovery, MOVER, REGISTRY_CMD_SERVICE_DEREGISTER, buf_bytes(&t->value));
    return ERR_OK;
}

/* Creates the lease record of a CP Eureka instance if it is missing, so that an instance that never
 * sends a heartbeat also expires. */
static enum err ensure_lease_record(struct reconcile_context *t)
{
    uint8_t key[CATALOG_KEY_MAX];
    struct gossip *gossip = t->discovery->gossip;
    const struct catalog_about record_key =
        catalog_instance_record_id(CATALOG_RECORD_LEASE, t->instance);
    const struct ap_write_request lease = {.key = catalog_record_key(&record_key, key),
                                           .lease_ms = t->instance->lease_ms};
    return ap_store_get(gossip_ap_store(gossip), lease.key) == NULL
               ? ap_store_put_keeping_stamp(gossip_ap_store(gossip), gossip_read_clocks(gossip),
                                            &lease)
               : ERR_OK;
}

static enum err move_instance_between_stores(struct reconcile_context *t,
                                             struct catalog_where where)
{
    struct gossip *gossip = t->discovery->gossip;
    if (where.source == CATALOG_SOFT) {
        return where.in_both ? remove_from_cp_store(t) : copy_instance_to_cp_store(t);
    }
    return where.in_both
               ? ap_store_remove(gossip_ap_store(gossip), gossip_read_clocks(gossip), t->key)
               : node_peek(t->discovery->edge, 0, copy_instance_to_ap_store, t);
}

/* Moves one instance towards the store that its mode requires, and ensures that it has a lease if
 * it needs one. An instance that cannot be moved, because it is too large or the store is full,
 * stays where it is and remains available. */
static enum err reconcile_instance(void *context, const struct registry_instance *instance,
                                   enum registry_status status)
{
    (void)status;
    uint8_t key[CATALOG_KEY_MAX];
    struct reconcile_context *t = context;
    const struct catalog_about record_key =
        catalog_instance_record_id(CATALOG_RECORD_INSTANCE, instance);
    struct discovery_instance_storage placement;
    TRY(discovery_locate_instance_store(t->txn, instance, &placement));
    t->instance = instance;
    t->key = catalog_record_key(&record_key, key);
    if (placement.is_migrating) {
        t->discovery->needs_another_round =
            move_instance_between_stores(t, placement.storage) == ERR_OK ||
            t->discovery->needs_another_round;
    }
    bool is_leased =
        placement.storage.source == CATALOG_STRONG && instance->origin == REGISTRY_ORIGIN_EUREKA;
    enum err err = is_leased ? ensure_lease_record(t) : ERR_OK;
    return err == ERR_FULL ? ERR_OK : err;
}

/* Reconciles the next batch of instances. Returns ERR_INCOMPLETE if more instances remain. */
static enum err reconcile_instance_batch(void *context, struct table_txn *txn)
{
    struct reconcile_context t = {.discovery = context, .txn = txn};
    buf_init(&t.entry, CATALOG_ENTRY_MAX);
    buf_init(&t.value, CATALOG_ENTRY_MAX);
    txn->mark = &t.discovery->mark;
    enum err err = registry_instances(txn, reconcile_instance, &t);
    txn->mark = NULL;
    buf_done(&t.entry);
    buf_done(&t.value);
    return err;
}

/* ---- records --------------------------------------------------------------------------------- */

enum err discovery_get_record_instance(struct table_txn *txn,
                                       const struct catalog_about *record_key,
                                       struct registry_instance *ret_instance)
{
    return record_key->kind != CATALOG_RECORD_LEASE && record_key->node >= CATALOG_EUREKA_NODES
               ? catalog_eureka_find_instance(txn, record_key->service, record_key->id,
                                              ret_instance)
               : registry_instance_on(txn, record_key->node, record_key->id, ret_instance);
}

enum err discovery_check_record_has_owner(void *context, struct table_txn *txn)
{
    const struct catalog_about *record_key = context;
    struct registry_instance instance;
    struct registry_check check;
    struct catalog_where where;
    if (record_key->kind == CATALOG_RECORD_HEALTH) {
        enum err err = registry_check_get(txn, record_key->node, record_key->id, &check);
        return err == ERR_OK && check.epoch != record_key->generation ? ERR_NOT_FOUND : err;
    }
    enum err err = discovery_get_record_instance(txn, record_key, &instance);
    if (err != ERR_OK || record_key->kind != CATALOG_RECORD_LEASE) {
        return err;
    }
    TRY(catalog_where_get(txn, record_key->node, record_key->id, &where));
    return where.source != CATALOG_STRONG || instance.create_index != record_key->generation
               ? ERR_NOT_FOUND
               : ERR_OK;
}

static enum err delete_orphaned_records(void *context, struct table_txn *txn)
{
    struct discovery *d = context;
    struct ap_store *map = gossip_ap_store(d->gossip);
    for (size_t i = 0; i < STEP_RECORDS; i++) {
        uint8_t key[CATALOG_KEY_MAX];
        struct catalog_about record_key;
        const struct soft_record *record = ap_store_next_record(map, &d->cursor);
        if (record == NULL || d->cursor > d->aged) {
            return ERR_OK;
        }
        if (catalog_key_parse(record->key, &record_key) &&
            record_key.kind != CATALOG_RECORD_INSTANCE &&
            record_key.kind != CATALOG_RECORD_PROCESS &&
            discovery_check_record_has_owner(&record_key, txn) == ERR_NOT_FOUND) {
            ap_store_remove_keeping_stamp(map, gossip_read_clocks(d->gossip),
                                          catalog_record_key(&record_key, key));
        }
    }
    return ERR_INCOMPLETE;
}

/* ---- rounds ---------------------------------------------------------------------------------- */

static void on_reconcile_timer(struct loop_timer *timer);

static void schedule_reconcile_step(struct discovery *d, clk_ns pause)
{
    loop_timer_after(d->loop, &d->reconcile_timer, pause, on_reconcile_timer);
}

static void on_reconcile_read_done(struct node_reading *reading, enum err err,
                                   const struct node_snapshot *snapshot)
{
    (void)snapshot;
    struct discovery *d = CONTAINER_OF(reading, struct discovery, catching_up);
    d->is_reconciling = err == ERR_OK;
    d->needs_another_round = false;
    d->modes_index = d->is_reconciling && d->modes_index == 0 ? applied_index(d) : d->modes_index;
    table_mark_begin(&d->mark, TABLE_INSTANCES);
    d->cursor = 0;
    schedule_reconcile_step(d, d->is_reconciling ? 0 : ROUND_SOON);
}

/* Runs one step of the current round. Returns ERR_INCOMPLETE if the round is not finished. */
static enum err run_reconcile_step(struct discovery *d)
{
    if (d->proposal_count > 0) {
        /* Wait until the catalog shows the results of the pending proposals. */
        return ERR_INCOMPLETE;
    }
    if (d->cursor == 0) {
        TRY(node_peek(d->edge, CATALOG_GROUP, reconcile_instance_batch, d));
    }
    return loop_now(d->loop) >= d->settled_at
               ? node_peek(d->edge, CATALOG_GROUP, delete_orphaned_records, d)
               : ERR_OK;
}

static void on_reconcile_timer(struct loop_timer *timer)
{
    struct discovery *d = CONTAINER_OF(timer, struct discovery, reconcile_timer);
    bool leads = node_is_leader(d->node) && node_level(d->node) > LEVEL_FIRST;
    if (leads && !d->is_reconciling) {
        d->is_reconciling = true;
        d->catching_up.done = on_reconcile_read_done;
        CHECK_OK(node_read(d->edge, &(struct node_call){.group = CATALOG_GROUP}, NODE_CONSISTENT,
                           &d->catching_up));
        return;
    }
    if (leads && run_reconcile_step(d) == ERR_INCOMPLETE) {
        schedule_reconcile_step(d, STEP_EVERY);
        return;
    }
    bool is_settling = loop_now(d->loop) < d->settled_at;
    d->is_reconciling = false;
    schedule_reconcile_step(d, d->needs_another_round ? ROUND_SOON
                               : is_settling          ? RECORDS_SETTLING
                                                      : ROUND_EVERY);
    d->needs_another_round = false;
}

static void request_reconcile_round(struct discovery *d)
{
    if (!d->is_reconciling && !d->needs_another_round) {
        schedule_reconcile_step(d, ROUND_SOON);
    }
    d->needs_another_round = true;
}

static void postpone_orphan_cleanup(struct discovery *d)
{
    d->settled_at = loop_now(d->loop) + RECORDS_SETTLING;
    request_reconcile_round(d);
}

static void on_service_mode_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct discovery *d = CONTAINER_OF(watch, struct discovery, modes);
    d->modes_index = change->index;
    ap_store_set_own_log_position(gossip_ap_store(d->gossip), change->index);
    request_reconcile_round(d);
}

static void on_member_changed(struct node_watch *watch, const struct apply_change *change)
{
    if (!external_node_is_changed(change)) {
        postpone_orphan_cleanup(CONTAINER_OF(watch, struct discovery, members));
    }
}

static void on_node_event(struct node_listener *listener, enum node_event event)
{
    struct discovery *d = CONTAINER_OF(listener, struct discovery, listener);
    d->modes_index = event == NODE_EVENT_LAGGED ? 0 : d->modes_index;
    if (event == NODE_EVENT_LEADER || event == NODE_EVENT_LAGGED) {
        postpone_orphan_cleanup(d);
    }
}

void discovery_tend_open(struct discovery *d)
{
    const struct bytes all = {NULL, 0};
    d->modes = (struct node_watch){.changed = on_service_mode_changed};
    d->members = (struct node_watch){.changed = on_member_changed, .group = CATALOG_GROUP};
    d->listener.event = on_node_event;
    enum err err = node_watch_add(d->edge, &d->modes, TABLE_MODES, all, true);
    if (err == ERR_OK) {
        err = node_watch_add(d->edge, &d->members, TABLE_MEMBERS, all, true);
    }
    CHECK(err == ERR_OK); /* The controller thread stays far below the limit on watches. */
    node_listen(d->edge, &d->listener);
    list_init(&d->catching_up.link);
    postpone_orphan_cleanup(d);
}

void discovery_tend_close(struct discovery *d)
{
    loop_timer_cancel(d->loop, &d->reconcile_timer);
    loop_timer_cancel(d->loop, &d->mode_wait_timer);
    node_read_cancel(d->edge, &d->catching_up);
    node_watch_remove(d->edge, &d->modes);
    node_watch_remove(d->edge, &d->members);
    node_unlisten(d->edge, &d->listener);
}
