/* Manages the leases of Eureka instances. An AP instance uses the lease of its own record in the AP
 * store; a CP instance has a separate lease record.
 *
 *   heartbeat --> ap_store_renew_lease      lease expires --> too few others? -yes-> kept for
 *   KEPT_MS more
 *                                                        | no <----------------------+
 *                                 AP: retired; CP: marked as ended, and its removal proposed
 *
 * Self-preservation: if many instances stop sending heartbeats together, the fault is more likely
 * between them and the registry. So an expired instance is kept if fewer than half of its service
 * would remain, where the total includes the instances that expired within the last lease period.
 * An instance that is known to be dead is never kept. Once half of the instances are back, for
 * example after a partition heals, the kept instances are removed.
 *
 * Heartbeat message: node u32 | generation u64 | lease u64 | service blob | id */
#include "check/check.h"
#include "discovery/discovery_priv.h"
#include "mem/mem.h"

enum {
    KEPT_MS = 30000,
    REMOVE_AGAIN_MS = 2000,
    HEARTBEAT_MAX = 4 + 8 + 8 + 2 + REGISTRY_NAME_MAX + REGISTRY_ID_MAX,
    /* Bytes of queued keys. Leases that do not fit become due again later. */
    ENDED_MAX = 1024 * 1024
};

/* After a partition heals, the other side's knowledge of an instance arrives within this time. */
#define SETTLING CLK_S(5)

/* The lease counts of one service, for self-preservation. */
struct flock {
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

static bool flock_has_node(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct flock, by_node)->node == *(const uint32_t *)key;
}

static struct flock *flock_of(struct discovery *d, uint32_t node)
{
    uint64_t hash = hash_u64(d->seed.k0 + node);
    struct map_node *found = map_find(&d->flocks, hash, flock_has_node, &node);
    if (found != NULL) {
        return CONTAINER_OF(found, struct flock, by_node);
    }
    struct flock *flock = mem_alloc(sizeof(*flock)); /* bounded: at most one per record */
    flock->node = node;
    map_insert(&d->flocks, &flock->by_node, hash);
    return flock;
}

static bool is_running(const struct catalog_about *about, const struct soft_record *record)
{
    bool has_ended = about->kind == CATALOG_RECORD_LEASE && record != NULL && record->value.len > 0;
    return record != NULL && !record->gone && !record->lapsed && !has_ended;
}

void discovery_lease_changed(struct discovery *d, const struct catalog_about *about,
                             const struct soft_record *is, const struct soft_record *was)
{
    if (about->node <= CATALOG_ZOOKEEPER_NODE || is_running(about, is) == is_running(about, was)) {
        return;
    }
    struct flock *flock = flock_of(d, about->node);
    if (is_running(about, is)) {
        flock->running++;
        /* An expired instance is back, or was replaced. */
        flock->lapsed -= flock->lapsed > 0 ? 1 : 0;
        return;
    }
    flock->running--;
    if (is->lapsed || !is->gone) {
        if (flock->lapsed == 0 || flock->until <= loop_now(d->loop)) {
            flock->lapsed = 0;
            flock->until = loop_now(d->loop) + CLK_MS(was->lease_ms);
        }
        flock->lapsed++;
    }
}

static void forget_flocks(struct discovery *d, bool all)
{
    struct map_node *next = map_next(&d->flocks, NULL);
    while (next != NULL) {
        struct flock *flock = CONTAINER_OF(next, struct flock, by_node);
        next = map_next(&d->flocks, next);
        if (all || (flock->running == 0 && flock->size == 0 && flock->until <= loop_now(d->loop))) {
            map_remove(&d->flocks, &flock->by_node);
            mem_free(flock);
        }
    }
}

/* ---- self-preservation ----------------------------------------------------------------------- */

struct hearing {
    const struct catalog_about *about;
    struct flock *flock;
    clk_ns now;
    struct registry_instance instance;
    bool is_dead;
};

static enum err count_other(void *context, const struct registry_instance *instance,
                            enum registry_status status)
{
    struct hearing *hearing = context;
    bool counts = instance->origin != REGISTRY_ORIGIN_EUREKA && status != REGISTRY_CRITICAL;
    hearing->flock->others += counts ? 1 : 0;
    return ERR_OK;
}

/* Visitor for the instances at the same address. Sets `is_dead` if a newer Eureka instance now has
 * the port, or if a registration through another protocol has a critical check. */
static enum err find_witness(void *context, const struct registry_instance *instance,
                             enum registry_status status)
{
    struct hearing *hearing = context;
    bool tells = instance->origin == REGISTRY_ORIGIN_EUREKA
                     ? instance->create_index > hearing->instance.create_index
                     : status == REGISTRY_CRITICAL;
    hearing->is_dead = hearing->is_dead || tells;
    return ERR_OK;
}

static enum err hold_hearing(void *context, struct table_txn *txn)
{
    uint8_t id[REGISTRY_CHECK_ID_MAX];
    struct hearing *hearing = context;
    const struct catalog_about *about = hearing->about;
    struct registry_check ejected;
    TRY(discovery_instance_of(txn, about, &hearing->instance));
    hearing->is_dead =
        registry_check_get(txn, hearing->instance.node,
                           registry_named_id(CATALOG_EJECTED, about->id, id), &ejected) == ERR_OK;
    enum err err = catalog_doubles(txn, &hearing->instance, find_witness, hearing);
    if (err != ERR_OK || hearing->flock->others_until > hearing->now) {
        return err;
    }
    hearing->flock->others = 0;
    hearing->flock->others_until = hearing->now + CLK_S(1);
    const struct catalog_ask ask = {hearing->instance.service, REGISTRY_ORIGIN_EUREKA, count_other,
                                    hearing};
    return catalog_instances(txn, &ask);
}

static bool is_kept(struct discovery *d, const struct catalog_about *about)
{
    struct flock *flock = flock_of(d, about->node);
    struct hearing hearing = {.about = about, .flock = flock, .now = loop_now(d->loop)};
    uint64_t lapsed = flock->until > loop_now(d->loop) ? flock->lapsed : 0;
    uint64_t remain = flock->running > 0 ? flock->running - 1 : 0;
    /* Keep the instance only if fewer than half would remain, that is, if the remaining instances
     * are fewer than the expired instances including this one. */
    if (remain >= lapsed + 1 ||
        node_peek(d->edge, CATALOG_GROUP, hold_hearing, &hearing) != ERR_OK) {
        return false;
    }
    if (hearing.is_dead || remain + flock->others >= lapsed + 1) {
        return false;
    }
    const uint64_t size = remain + flock->others + lapsed + 1;
    flock->size = size > flock->size ? size : flock->size;
    flock->kept_until = hearing.now + CLK_MS(KEPT_MS);
    return true;
}

/* ---- lease expiry ---------------------------------------------------------------------------- */

struct removal {
    struct discovery *discovery;
    struct catalog_about about;
};

static enum err propose_removal(void *context, struct table_txn *txn)
{
    struct removal *removal = context;
    struct discovery *d = removal->discovery;
    struct buf body;
    enum err err = discovery_find_subject(&removal->about, txn);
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

static void end_leases(struct loop_call *call)
{
    struct discovery *d = CONTAINER_OF(call, struct discovery, end_them);
    struct ap_store *map = gossip_ap_store(d->gossip);
    for (struct reader r = reader_of(buf_bytes(&d->ended)); reader_left(&r) > 0;) {
        const struct ap_write ended = {read_blob(&r, CATALOG_KEY_MAX), BYTES_LITERAL("ended"),
                                       REMOVE_AGAIN_MS};
        const struct soft_record *record = ap_store_get(map, ended.key);
        struct removal removal = {.discovery = d};
        if (record == NULL || !record->lapsed || !catalog_key_parse(ended.key, &removal.about)) {
            continue; /* A heartbeat has arrived in the meantime. */
        }
        if (removal.about.kind == CATALOG_RECORD_INSTANCE ||
            node_peek(d->edge, CATALOG_GROUP, propose_removal, &removal) == ERR_NOT_FOUND) {
            ap_store_retire(map, gossip_now(d->gossip), ended.key);
        } else if (ap_store_amend(map, gossip_now(d->gossip), &ended) != ERR_OK) {
            break; /* The AP store is full; the remaining leases become due again. */
        }
    }
    buf_done(&d->ended);
}

static enum err end_soon(struct discovery *d, struct bytes key)
{
    size_t before = d->ended.len;
    struct writer w = writer_of(&d->ended);
    write_blob(&w, key);
    d->ended.len = w.err == ERR_OK ? d->ended.len : before;
    loop_defer(d->loop, &d->end_them, end_leases);
    return w.err;
}

uint64_t discovery_lease_due(struct discovery *d, const struct catalog_about *about,
                             const struct soft_record *record)
{
    if (is_running(about, record) && is_kept(d, about)) {
        return KEPT_MS;
    }
    if (about->kind == CATALOG_RECORD_INSTANCE) {
        return 0;
    }
    enum err err = end_soon(d, record->key);
    (void)err; /* On failure, the lease becomes due again. */
    return REMOVE_AGAIN_MS;
}

struct release {
    struct discovery *discovery;
    struct table_txn *txn;
    uint32_t node;
};

static enum err release_instance(void *context, const struct registry_instance *instance,
                                 enum registry_status status)
{
    (void)status;
    uint8_t key[CATALOG_KEY_MAX];
    const struct release *release = context;
    struct catalog_where where;
    enum err err = catalog_where_get(release->txn, instance->node, instance->id, &where);
    if (err != ERR_OK || where.lease != CATALOG_LEASE_KEPT) {
        return err;
    }
    const struct catalog_about about = catalog_instance_record_id(
        where.source == CATALOG_SOFT ? CATALOG_RECORD_INSTANCE : CATALOG_RECORD_LEASE, instance);
    return end_soon(release->discovery, catalog_record_key(&about, key));
}

static enum err release_flock(void *context, struct table_txn *txn)
{
    struct release *release = context;
    release->txn = txn;
    return registry_node_instances(txn, release->node, release_instance, release);
}

/* Ends self-preservation for each service of which at least half is available again. Instances of
 * other protocols are not recounted: the count from when an instance was last kept is used. */
static void judge_flocks_again(struct discovery *d)
{
    for (struct map_node *node = map_next(&d->flocks, NULL); node != NULL;
         node = map_next(&d->flocks, node)) {
        struct flock *flock = CONTAINER_OF(node, struct flock, by_node);
        struct release release = {.discovery = d, .node = flock->node};
        flock->size = flock->kept_until > loop_now(d->loop) ? flock->size : 0;
        if (flock->size != 0 && 2 * ((uint64_t)flock->running + flock->others) >= flock->size) {
            enum err err = node_peek(d->edge, CATALOG_GROUP, release_flock, &release);
            (void)err; /* The remaining instances are retried in a second. */
        }
    }
}

/* ---- heartbeats ------------------------------------------------------------------------------ */

enum err discovery_renew(struct node_edge *edge, const struct registry_instance *instance)
{
    uint8_t room[HEARTBEAT_MAX];
    struct buf message = {.data = room, .cap = sizeof(room), .max = sizeof(room)};
    struct writer w = writer_of(&message);
    const struct lanes_at controller_thread = {node_config(node_edge_node(edge))->id,
                                               LANES_CONTROLLER_THREAD};
    CHECK(instance->origin == REGISTRY_ORIGIN_EUREKA);
    write_u32(&w, instance->node);
    write_u64(&w, instance->create_index);
    write_u64(&w, instance->lease_ms);
    write_blob(&w, instance->service);
    write_raw(&w, instance->id);
    CHECK(w.err == ERR_OK);
    return lanes_send(node_lanes(edge), controller_thread, LANES_RENEW, buf_bytes(&message));
}

static void on_heartbeat(struct lanes_handler *handler, struct lanes_at from, struct bytes body)
{
    uint8_t key[CATALOG_KEY_MAX];
    struct discovery *d = CONTAINER_OF(handler, struct discovery, renewals);
    struct ap_store *map = gossip_ap_store(d->gossip);
    struct reader r = reader_of(body);
    struct catalog_about about = {.kind = CATALOG_RECORD_INSTANCE, .node = read_u32(&r)};
    about.generation = read_u64(&r);
    struct ap_write lease = {.lease_ms = read_u64(&r)};
    about.service = read_blob(&r, REGISTRY_NAME_MAX);
    about.id = read_raw(&r, reader_left(&r));
    if (from.node != node_config(d->node)->id ||
        ap_store_renew_lease(map, gossip_now(d->gossip), catalog_record_key(&about, key)) ==
            ERR_OK) {
        return;
    }
    about.kind = CATALOG_RECORD_LEASE;
    lease.key = catalog_record_key(&about, key);
    /* Write a lease record only for a CP instance. The renewal also fails for an AP instance that
     * was just removed. */
    if (ap_store_get(map, lease.key) != NULL ||
        node_peek(d->edge, CATALOG_GROUP, discovery_find_subject, &about) == ERR_OK) {
        enum err err = discovery_say(d, &lease);
        (void)err; /* If the AP store is full, the next heartbeat or the leader retries. */
    }
}

/* ---- start and stop -------------------------------------------------------------------------- */

void discovery_leases_open(struct discovery *d)
{
    uint64_t cursor = 0;
    const struct soft_record *record = NULL;
    buf_init(&d->ended, ENDED_MAX);
    list_init(&d->end_them.link);
    d->renewals.message = on_heartbeat;
    lanes_handle(node_lanes(d->edge), LANES_RENEW, &d->renewals);
    while ((record = ap_store_next_record(gossip_ap_store(d->gossip), &cursor)) != NULL) {
        struct catalog_about about;
        if (catalog_key_parse(record->key, &about) &&
            (about.kind == CATALOG_RECORD_INSTANCE || about.kind == CATALOG_RECORD_LEASE)) {
            discovery_lease_changed(d, &about, record, NULL);
        }
    }
}

void discovery_leases_tick(struct discovery *d)
{
    judge_flocks_again(d);
    forget_flocks(d, false);
}

void discovery_leases_close(struct discovery *d)
{
    lanes_handle(node_lanes(d->edge), LANES_RENEW, NULL);
    loop_call_cancel(&d->end_them);
    buf_done(&d->ended);
    forget_flocks(d, true);
    map_done(&d->flocks);
}
