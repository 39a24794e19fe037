/* Manages the leases of Eureka instances. An AP instance uses the lease of its own record in the AP
 * store; a CP instance has a separate lease record.
 *
 *   heartbeat --> ap_store_renew_lease
 *                                 lease expires --> too few others? -yes-> kept for KEPT_MS more
 *                                                        | no <----------------------+
 *                                 AP: retired; CP: marked as ended, and its removal proposed
 *
 * Self-preservation: if many instances stop sending heartbeats together, the fault is more likely
 * between them and the registry. So an expired instance is kept if fewer than half of its service
 * would remain, where the total includes the instances that expired within the last lease period.
 * An instance that is known to be dead is never kept. Once half of the instances are back, for
 * example after a partition heals, the kept instances are removed.
 *
 * Before that, the AP store holds an expired lease for up to 10 minutes if the client's node is
 * lost or most of the registry is silent (rule 11 in ap_store.h), unless the instance is known to
 * be dead.
 *
 * An ephemeral Nacos instance uses the lease of its record too, but gets neither of these
 * extensions: its client moves to another node within seconds.
 *
 * Heartbeat message: node u32 | generation u64 | lease u64 | service blob | id
 * Release message:   the same, with the holder as the generation and a lease of 0 */
#include "check/check.h"
#include "discovery/discovery_priv.h"
#include "log/log.h"
#include "mem/mem.h"
#include "text/text.h"

enum {
    KEPT_MS = 30000,
    REMOVE_AGAIN_MS = 2000,
    HEARTBEAT_MAX = 4 + 8 + 8 + 2 + REGISTRY_NAME_MAX + REGISTRY_ID_MAX,
    /* Bytes of queued keys. Leases that do not fit become due again later. */
    ENDED_MAX = 1024 * 1024
};

/* After a partition heals, the other side's knowledge of an instance arrives within this time. */
#define SETTLING          CLK_S(5)
#define HOLD_LOG_INTERVAL CLK_S(60)

/* The lease counts of one service, for self-preservation. */
struct self_preservation_lease_counts {
    struct map_node by_node;
    uint32_t node;
    uint32_t running;
    uint32_t lapsed; /* leases that expired in the lease period that ends at `until` */
    clk_ns until;
    /* cached number of non-critical instances registered through other protocols */
    uint32_t others;
    clk_ns others_until;
    /* size of the service if this node recently kept an expired instance of it; otherwise 0 */
    uint64_t size;
    clk_ns kept_until;
};

/* ---- counting -------------------------------------------------------------------------------- */

static bool lease_counts_have_node(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct self_preservation_lease_counts, by_node)->node ==
           *(const uint32_t *)key;
}

static struct self_preservation_lease_counts *get_or_create_lease_counts(struct discovery *d,
                                                                         uint32_t node)
{
    uint64_t hash = hash_u64(d->seed.k0 + node);
    struct map_node *found = map_find(&d->lease_counts, hash, lease_counts_have_node, &node);
    if (found != NULL) {
        return CONTAINER_OF(found, struct self_preservation_lease_counts, by_node);
    }
    /* bounded: at most one per record */
    struct self_preservation_lease_counts *counts = mem_alloc(sizeof(*counts));
    counts->node = node;
    map_insert(&d->lease_counts, &counts->by_node, hash);
    return counts;
}

static bool is_lease_active(const struct catalog_about *record_key,
                            const struct soft_record *record)
{
    bool has_ended =
        record_key->kind == CATALOG_RECORD_LEASE && record != NULL && record->value.len > 0;
    return record != NULL && !record->gone && !record->lapsed && !has_ended;
}

void discovery_lease_changed(struct discovery *d, const struct catalog_about *record_key,
                             const struct soft_record *is, const struct soft_record *was)
{
    if (record_key->node <= CATALOG_NACOS_NODE ||
        is_lease_active(record_key, is) == is_lease_active(record_key, was)) {
        return;
    }
    struct self_preservation_lease_counts *counts = get_or_create_lease_counts(d, record_key->node);
    if (is_lease_active(record_key, is)) {
        counts->running++;
        /* An expired instance is back, or was replaced. */
        counts->lapsed -= counts->lapsed > 0 ? 1 : 0;
        return;
    }
    counts->running--;
    if (is->lapsed || !is->gone) {
        if (counts->lapsed == 0 || counts->until <= loop_now(d->loop)) {
            counts->lapsed = 0;
            counts->until = loop_now(d->loop) + CLK_MS(was->lease_ms);
        }
        counts->lapsed++;
    }
}

static void free_unused_lease_counts(struct discovery *d, bool all)
{
    struct map_node *next = map_next(&d->lease_counts, NULL);
    while (next != NULL) {
        struct self_preservation_lease_counts *counts =
            CONTAINER_OF(next, struct self_preservation_lease_counts, by_node);
        next = map_next(&d->lease_counts, next);
        if (all ||
            (counts->running == 0 && counts->size == 0 && counts->until <= loop_now(d->loop))) {
            map_remove(&d->lease_counts, &counts->by_node);
            mem_free(counts);
        }
    }
}

/* ---- self-preservation ----------------------------------------------------------------------- */

struct self_preservation_check {
    const struct catalog_about *about;
    struct self_preservation_lease_counts *counts;
    clk_ns now;
    struct registry_instance instance;
    bool is_dead;
};

static enum err count_non_eureka_instance(void *context, const struct registry_instance *instance,
                                          enum registry_status status)
{
    struct self_preservation_check *check = context;
    bool counts = instance->origin != REGISTRY_ORIGIN_EUREKA && status != REGISTRY_CRITICAL;
    check->counts->others += counts ? 1 : 0;
    return ERR_OK;
}

/* Visitor for the instances at the same address. Sets `is_dead` if a newer Eureka instance now has
 * the port, or if a registration through another protocol has a critical check. */
static enum err mark_dead_if_replaced_or_critical(void *context,
                                                  const struct registry_instance *instance,
                                                  enum registry_status status)
{
    struct self_preservation_check *check = context;
    bool proves_death = instance->origin == REGISTRY_ORIGIN_EUREKA
                            ? instance->create_index > check->instance.create_index
                            : status == REGISTRY_CRITICAL;
    check->is_dead = check->is_dead || proves_death;
    return ERR_OK;
}

static enum err read_proof_of_death(struct self_preservation_check *check, struct table_txn *txn)
{
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    const struct catalog_about *record_key = check->about;
    struct registry_check ejected;
    TRY(discovery_get_record_instance(txn, record_key, &check->instance));
    check->is_dead = registry_check_get(txn, check->instance.node,
                                        registry_named_id(CATALOG_EJECTED, record_key->id, id),
                                        &ejected) == ERR_OK ||
                     registry_check_get(txn, check->instance.node,
                                        registry_named_id(CATALOG_DEPLOYMENT, record_key->id, id),
                                        &ejected) == ERR_OK;
    return catalog_doubles(txn, &check->instance, mark_dead_if_replaced_or_critical, check);
}

static enum err read_self_preservation_inputs(void *context, struct table_txn *txn)
{
    struct self_preservation_check *check = context;
    enum err err = read_proof_of_death(check, txn);
    if (err != ERR_OK || check->counts->others_until > check->now) {
        return err;
    }
    check->counts->others = 0;
    check->counts->others_until = check->now + CLK_S(1);
    const struct catalog_ask query = {check->instance.service, REGISTRY_ORIGIN_EUREKA,
                                      count_non_eureka_instance, check, CATALOG_FOR_CLIENTS};
    return catalog_instances(txn, &query);
}

static bool should_keep_expired_instance(struct discovery *d,
                                         const struct catalog_about *record_key)
{
    struct self_preservation_lease_counts *counts = get_or_create_lease_counts(d, record_key->node);
    struct self_preservation_check check = {
        .about = record_key, .counts = counts, .now = loop_now(d->loop)};
    uint64_t lapsed = counts->until > loop_now(d->loop) ? counts->lapsed : 0;
    uint64_t remain = counts->running > 0 ? counts->running - 1 : 0;
    /* Keep the instance only if fewer than half would remain, that is, if the remaining instances
     * are fewer than the expired instances including this one. */
    if (remain >= lapsed + 1 ||
        node_peek(d->edge, CATALOG_GROUP, read_self_preservation_inputs, &check) != ERR_OK) {
        return false;
    }
    if (check.is_dead || remain + counts->others >= lapsed + 1) {
        return false;
    }
    const uint64_t size = remain + counts->others + lapsed + 1;
    counts->size = size > counts->size ? size : counts->size;
    counts->kept_until = check.now + CLK_MS(KEPT_MS);
    return true;
}

/* ---- holding leases -------------------------------------------------------------------------- */

struct lease_hold_check {
    struct self_preservation_check expired;
    const struct ap_store *store;
    bool has_dead_node; /* the instance's machine has a dead or removed node */
    bool has_live_node; /* the instance's machine has another node */
};

static enum err note_node_on_machine(void *context, const struct member *member)
{
    struct lease_hold_check *check = context;
    const struct bytes address = check->expired.instance.address;
    if (bytes_eq_nocase(member_host(member), address) ||
        (text_is_this_machine(member_host(member)) && text_is_this_machine(address))) {
        const bool is_dead = ap_store_reachability(check->store, member->node) == AP_DEAD ||
                             member->state == MEMBER_LEFT;
        check->has_dead_node = check->has_dead_node || is_dead;
        check->has_live_node = check->has_live_node || !is_dead;
    }
    return ERR_OK;
}

static enum err read_lease_hold_inputs(void *context, struct table_txn *txn)
{
    struct lease_hold_check *check = context;
    TRY(read_proof_of_death(&check->expired, txn));
    return member_each_row(txn, note_node_on_machine, check);
}

bool discovery_should_hold_lease(struct discovery *d, const struct catalog_about *record_key,
                                 const struct ap_postponement *reason)
{
    if (record_key->node == CATALOG_NACOS_NODE) {
        return false;
    }
    struct lease_hold_check check = {.expired.about = record_key,
                                     .store = gossip_ap_store(d->gossip)};
    /* The silence of a single service is more likely its own fault. The store's count may still
     * include leases that have just expired. */
    const struct self_preservation_lease_counts *counts =
        get_or_create_lease_counts(d, record_key->node);
    const uint32_t service_size =
        counts->running + (counts->until > loop_now(d->loop) ? counts->lapsed : 0);
    if (reason->cause == AP_MASS_FAILURE ||
        (reason->cause == AP_SILENT_MAJORITY && reason->lease_count <= service_size)) {
        return false;
    }
    /* An instance on a lost machine is lost with it. */
    if (node_peek(d->edge, CATALOG_GROUP, read_lease_hold_inputs, &check) != ERR_OK ||
        check.expired.is_dead || (check.has_dead_node && !check.has_live_node)) {
        return false;
    }
    if (loop_now(d->loop) >= d->log_hold_at) {
        d->log_hold_at = loop_now(d->loop) + HOLD_LOG_INTERVAL;
        log_event(LOG_EUREKA_LEASES_EXTENDED, "lost_node=%u silent_instances=%u instance=%.*s",
                  reason->node, reason->lease_count, BYTES_PRINT(record_key->id));
    }
    return true;
}

/* ---- lease expiry ---------------------------------------------------------------------------- */

struct expired_instance_removal {
    struct discovery *discovery;
    struct catalog_about about;
};

static enum err propose_expired_removal(void *context, struct table_txn *txn)
{
    struct expired_instance_removal *removal = context;
    struct discovery *d = removal->discovery;
    struct buf body;
    enum err err = discovery_check_record_has_owner(&removal->about, txn);
    if (err != ERR_OK || node_is_cut_off(d->node) ||
        (d->cut_off_at != 0 && loop_now(d->loop) < d->cut_off_at + SETTLING)) {
        return err;
    }
    /* A heartbeat or registration may arrive during the removal. The response to the next heartbeat
     * then tells the client to register again. */
    buf_init(&body, 64 + REGISTRY_ID_MAX);
    err = registry_deregister_here_encode(removal->about.node, removal->about.id, &body);
    if (err == ERR_OK) {
        discovery_propose(d, BYTES_LITERAL("system:lease"), REGISTRY_CMD_SERVICE_DEREGISTER,
                          buf_bytes(&body));
    }
    buf_done(&body);
    return err;
}

static void remove_expired_instances(struct loop_call *call)
{
    struct discovery *d = CONTAINER_OF(call, struct discovery, remove_expired);
    struct ap_store *map = gossip_ap_store(d->gossip);
    for (struct reader r = reader_of(buf_bytes(&d->expired_keys)); reader_left(&r) > 0;) {
        const struct ap_write_request ended = {read_blob(&r, CATALOG_KEY_MAX),
                                               BYTES_LITERAL("ended"), REMOVE_AGAIN_MS};
        const struct soft_record *record = ap_store_get(map, ended.key);
        struct expired_instance_removal removal = {.discovery = d};
        if (record == NULL || !record->lapsed || !catalog_key_parse(ended.key, &removal.about)) {
            continue; /* A heartbeat has arrived in the meantime. */
        }
        if (removal.about.kind == CATALOG_RECORD_INSTANCE ||
            node_peek(d->edge, CATALOG_GROUP, propose_expired_removal, &removal) == ERR_NOT_FOUND) {
            ap_store_remove_keeping_stamp(map, gossip_read_clocks(d->gossip), ended.key);
        } else if (ap_store_put_keeping_stamp(map, gossip_read_clocks(d->gossip), &ended) !=
                   ERR_OK) {
            break; /* The AP store is full; the remaining leases become due again. */
        }
    }
    buf_done(&d->expired_keys);
}

static enum err queue_expired_lease(struct discovery *d, struct bytes key)
{
    size_t before = d->expired_keys.len;
    struct writer w = writer_of(&d->expired_keys);
    write_blob(&w, key);
    d->expired_keys.len = w.err == ERR_OK ? d->expired_keys.len : before;
    loop_defer(d->loop, &d->remove_expired, remove_expired_instances);
    return w.err;
}

/* Returns an instance whose fields are all 0 if the record is missing or malformed. */
static struct registry_instance instance_of_record(const struct soft_record *record)
{
    struct registry_instance_with_checks entry;
    const bool is_valid =
        record != NULL &&
        registry_entry_decode(catalog_instance_record_parse(record->value).entry, &entry) == ERR_OK;
    return is_valid ? entry.instance : (struct registry_instance){.node = 0};
}

uint64_t discovery_lease_due(struct discovery *d, const struct catalog_about *record_key,
                             const struct soft_record *record)
{
    if (record_key->node == CATALOG_NACOS_NODE) {
        return is_lease_active(record_key, record) ? instance_of_record(record).grace_ms : 0;
    }
    if (is_lease_active(record_key, record) && should_keep_expired_instance(d, record_key)) {
        return KEPT_MS;
    }
    if (record_key->kind == CATALOG_RECORD_INSTANCE) {
        return 0;
    }
    enum err err = queue_expired_lease(d, record->key);
    (void)err; /* On failure, the lease becomes due again. */
    return REMOVE_AGAIN_MS;
}

struct kept_instance_expiry_scan {
    struct discovery *discovery;
    struct table_txn *txn;
    uint32_t node;
};

static enum err expire_kept_instance(void *context, const struct registry_instance *instance,
                                     enum registry_status status)
{
    (void)status;
    uint8_t key[CATALOG_KEY_MAX];
    const struct kept_instance_expiry_scan *release = context;
    struct catalog_where where;
    enum err err = catalog_where_get(release->txn, instance->node, instance->id, &where);
    if (err != ERR_OK || where.lease != CATALOG_LEASE_KEPT) {
        return err;
    }
    const struct catalog_about record_key = catalog_instance_record_id(
        where.source == CATALOG_SOFT ? CATALOG_RECORD_INSTANCE : CATALOG_RECORD_LEASE, instance);
    return queue_expired_lease(release->discovery, catalog_record_key(&record_key, key));
}

static enum err expire_kept_instances(void *context, struct table_txn *txn)
{
    struct kept_instance_expiry_scan *release = context;
    release->txn = txn;
    return registry_node_instances(txn, release->node, expire_kept_instance, release);
}

/* Ends self-preservation for each service of which at least half is available again. Instances of
 * other protocols are not recounted: the count from when an instance was last kept is used. */
static void recheck_self_preservation(struct discovery *d)
{
    for (struct map_node *node = map_next(&d->lease_counts, NULL); node != NULL;
         node = map_next(&d->lease_counts, node)) {
        struct self_preservation_lease_counts *counts =
            CONTAINER_OF(node, struct self_preservation_lease_counts, by_node);
        struct kept_instance_expiry_scan release = {.discovery = d, .node = counts->node};
        counts->size = counts->kept_until > loop_now(d->loop) ? counts->size : 0;
        if (counts->size != 0 && 2 * ((uint64_t)counts->running + counts->others) >= counts->size) {
            enum err err = node_peek(d->edge, CATALOG_GROUP, expire_kept_instances, &release);
            (void)err; /* The remaining instances are retried in a second. */
        }
    }
}

/* ---- heartbeats ------------------------------------------------------------------------------ */

static enum err send_lease_message(struct node_edge *edge, const struct catalog_about *record_key,
                                   uint64_t lease_ms)
{
    uint8_t buffer[HEARTBEAT_MAX];
    struct buf message = {.data = buffer, .cap = sizeof(buffer), .max = sizeof(buffer)};
    struct writer w = writer_of(&message);
    const struct lanes_node_thread_address controller_thread = {
        node_config(node_edge_node(edge))->id, LANES_CONTROLLER_THREAD};
    write_u32(&w, record_key->node);
    write_u64(&w, record_key->generation);
    write_u64(&w, lease_ms);
    write_blob(&w, record_key->service);
    write_raw(&w, record_key->id);
    CHECK(w.err == ERR_OK);
    return lanes_send(node_lanes(edge), controller_thread, LANES_RENEW, buf_bytes(&message));
}

enum err discovery_renew_lease(struct node_edge *edge, const struct registry_instance *instance)
{
    const struct catalog_about record_key =
        catalog_instance_record_id(CATALOG_RECORD_INSTANCE, instance);
    CHECK(instance->lease_ms > 0);
    return send_lease_message(edge, &record_key, instance->lease_ms);
}

enum err discovery_release_lease(struct node_edge *edge, struct bytes id, uint64_t holder)
{
    const struct catalog_about record_key = {
        .node = CATALOG_NACOS_NODE, .generation = holder, .id = id};
    CHECK(holder != 0);
    return send_lease_message(edge, &record_key, 0);
}

/* An instance with a grace period gets a lease that expires at once, and that is too short for an
 * earlier renewal to revive it (rule 5 in ap_store.h). */
static void release_held_record(struct discovery *d, struct bytes key, uint64_t holder)
{
    struct ap_store *map = gossip_ap_store(d->gossip);
    const struct ap_clock_readings now = gossip_read_clocks(d->gossip);
    const struct soft_record *record = ap_store_get(map, key);
    const struct registry_instance instance = instance_of_record(record);
    if (record == NULL || instance.holder != holder) {
        return;
    }
    const struct ap_write_request expiring = {.key = key, .value = record->value, .lease_ms = 1};
    if (instance.grace_ms == 0 || ap_store_put_keeping_stamp(map, now, &expiring) != ERR_OK) {
        ap_store_remove_keeping_stamp(map, now, key);
    }
}

static void on_lease_message(struct lanes_handler *handler, struct lanes_node_thread_address from,
                             struct bytes body)
{
    uint8_t key[CATALOG_KEY_MAX];
    struct discovery *d = CONTAINER_OF(handler, struct discovery, renewals);
    struct ap_store *map = gossip_ap_store(d->gossip);
    struct reader r = reader_of(body);
    struct catalog_about record_key = {.kind = CATALOG_RECORD_INSTANCE, .node = read_u32(&r)};
    record_key.generation = read_u64(&r);
    struct ap_write_request lease = {.lease_ms = read_u64(&r)};
    record_key.service = read_blob(&r, REGISTRY_NAME_MAX);
    record_key.id = read_raw(&r, reader_left(&r));
    if (from.node != node_config(d->node)->id) {
        return;
    }
    if (lease.lease_ms == 0) {
        release_held_record(d, catalog_record_key(&record_key, key), record_key.generation);
        return;
    }
    if (ap_store_renew_lease(map, gossip_read_clocks(d->gossip),
                             catalog_record_key(&record_key, key)) == ERR_OK) {
        return;
    }
    record_key.kind = CATALOG_RECORD_LEASE;
    lease.key = catalog_record_key(&record_key, key);
    /* Write a lease record only for a CP instance. The renewal also fails for an AP instance that
     * was just removed. */
    if (ap_store_get(map, lease.key) != NULL ||
        node_peek(d->edge, CATALOG_GROUP, discovery_check_record_has_owner, &record_key) ==
            ERR_OK) {
        enum err err = discovery_put_or_renew_record(d, &lease);
        (void)err; /* If the AP store is full, the next heartbeat or the leader retries. */
    }
}

/* ---- start and stop -------------------------------------------------------------------------- */

void discovery_leases_open(struct discovery *d)
{
    uint64_t cursor = 0;
    const struct soft_record *record = NULL;
    buf_init(&d->expired_keys, ENDED_MAX);
    list_init(&d->remove_expired.link);
    d->renewals.message = on_lease_message;
    lanes_set_handler(node_lanes(d->edge), LANES_RENEW, &d->renewals);
    while ((record = ap_store_next_record(gossip_ap_store(d->gossip), &cursor)) != NULL) {
        struct catalog_about record_key;
        if (catalog_key_parse(record->key, &record_key) &&
            (record_key.kind == CATALOG_RECORD_INSTANCE ||
             record_key.kind == CATALOG_RECORD_LEASE)) {
            discovery_lease_changed(d, &record_key, record, NULL);
        }
    }
}

void discovery_leases_tick(struct discovery *d)
{
    recheck_self_preservation(d);
    free_unused_lease_counts(d, false);
}

void discovery_leases_close(struct discovery *d)
{
    lanes_set_handler(node_lanes(d->edge), LANES_RENEW, NULL);
    loop_call_cancel(&d->remove_expired);
    buf_done(&d->expired_keys);
    free_unused_lease_counts(d, true);
    map_done(&d->lease_counts);
}
