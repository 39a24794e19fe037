/* The invariants; tests/sim/README.md has them as a table. */
#include "ap_store/world.h"

#define SETTLED CLK_S(6) /* after healing */

static bool is_within_lease(const struct world *world, clk_ns since, uint64_t lease_ms)
{
    return since != 0 && world->now < since + CLK_MS(lease_ms);
}

/* ---- what a node is told --------------------------------------------------------------------- */

static void check_not_resurrected(const struct host *host, const struct soft_record *is)
{
    const struct world *world = host->world;
    const struct ap_write_id removal = world->versions[value_version(is->value)].removed_by;
    if (removal.counter != 0 && !host->is_loading && ap_store_has_write(host->store, removal)) {
        world_fail(world, "version %u comes back on n%u, which has heard of its removal",
                   value_version(is->value), host->id);
    }
}

/* Its dot will be covered with the whole start that wrote it, though nobody has heard of it. */
void forget_lost_removals(struct world *world)
{
    for (uint32_t version = 1; version <= world->version_count; version++) {
        struct ap_write_id *removal = &world->versions[version].removed_by;
        bool is_known = removal->counter == 0;
        for (uint32_t id = 1; id <= HOSTS && !is_known; id++) {
            const struct ap_store *store = world->hosts[id].store;
            is_known = store != NULL && ap_store_has_write(store, *removal);
        }
        removal->counter = is_known ? removal->counter : 0;
    }
}

void check_change(void *self, const struct soft_record *is, const struct soft_record *was)
{
    struct host *host = self;
    struct world *world = host->world;
    const uint32_t number = key_number(is->key);
    struct client_key *key = &world->keys[number];
    struct key_view *view = &host->views[number];
    const uint32_t version = is->gone ? 0 : value_version(is->value);
    world_trace(world, "n%u shows key %u as version %u%s, by n%u #%llu, term %u", host->id, number,
                version, is->lapsed ? " lapsed" : "", is->dot.owner,
                (unsigned long long)is->dot.counter, is->term);
    if (view->version != (was != NULL ? value_version(was->value) : 0) ||
        (version == view->version && (is->gone || is->lapsed == view->lapsed))) {
        world_fail(world, "n%u is told of a change of key %u that is none", host->id, number);
    }
    if (is->lapsed && is_within_lease(world, view->renewed, key->lease_ms)) {
        world_fail(world, "key %u lapses on n%u within a lease of its renewal there", number,
                   host->id);
    }
    if (!is->gone && version != view->version) {
        check_not_resurrected(host, is);
    }
    if (is->gone && is->stamp > key->removal_stamp_max && !is->lapsed &&
        is->dot.owner == host->id && is->stamp != was->stamp) {
        key->removal_stamp_max = is->stamp;
    }
    view->version = version;
    view->lapsed = is->lapsed;
    view->renewed = is->gone ? 0 : view->renewed;
    view->stamp_max = !is->gone && is->stamp > view->stamp_max ? is->stamp : view->stamp_max;
}

uint64_t check_lease_expiry(void *self, const struct soft_record *record)
{
    const struct host *host = self;
    const struct world *world = host->world;
    const struct key_view *view = &host->views[key_number(record->key)];
    if (record->lapsed && view->version == 0) {
        return 0; /* it is retired here */
    }
    if (record->lease_ms == 0 || record->dot.owner != host->id) {
        world_fail(world, "n%u ends a lease that is not its own", host->id);
    }
    if (is_within_lease(world, view->taken_over, record->lease_ms)) {
        world_fail(world, "n%u has taken key %u over, and not with a full lease", host->id,
                   key_number(record->key));
    }
    if (is_within_lease(world, host->resumed, 1000)) {
        world_fail(world, "n%u ends a lease before it has had time to hear after a pause",
                   host->id);
    }
    return record->lapsed ? 0 : world->grant_ms;
}

void record_takeovers(struct host *host)
{
    const struct ap_write_id last = ap_store_last_local_write_id(host->store);
    if (last.counter == host->counter && last.incarnation == host->incarnation) {
        return;
    }
    for (uint32_t number = 0; number < INSTANCES; number++) {
        const struct soft_record *record = host_get_record(host, number);
        struct key_view *view = &host->views[number];
        if (record == NULL || record->dot.owner != host->id || record->term == 0) {
            view->taken_over = 0;
        } else if (record->dot.incarnation == host->incarnation &&
                   record->dot.counter > host->counter && !record->lapsed) {
            view->taken_over = host->world->now;
        }
    }
    host->counter = last.counter;
    host->incarnation = last.incarnation;
}

/* ---- four times a second --------------------------------------------------------------------- */

static bool is_link_healthy(const struct world *world, uint32_t from, uint32_t to)
{
    const struct link *link = &world->links[from][to];
    const struct host *host = &world->hosts[to];
    return host_runs(host) && ap_store_is_member(host->store, from) &&
           world->now >= host->busy_until && !link->is_cut && link->loss_ppm == 0 &&
           link->delay_max == HOP_MAX && world->now >= link->stalled_until;
}

/* A side: nodes between which there is a way of links that are sound in both directions. */
static void find_partitions(const struct world *world, uint32_t sides[HOSTS + 1])
{
    for (uint32_t id = 1; id <= HOSTS; id++) {
        sides[id] = id;
        for (uint32_t other = 1; other < id; other++) {
            const uint32_t joins = sides[other];
            for (uint32_t k = 1;
                 k < id && is_link_healthy(world, id, other) && is_link_healthy(world, other, id);
                 k++) {
                sides[k] = sides[k] == joins ? id : sides[k];
            }
        }
    }
}

static void check_live_instance_visible(struct host *host, const struct client_key *key,
                                        bool is_on_its_side)
{
    const struct world *world = host->world;
    struct key_view *view = &host->views[key->number];
    if (!key->is_alive || !is_on_its_side || (view->version != 0 && !view->lapsed)) {
        view->missing_since = 0;
    } else if (view->missing_since == 0 || view->missing_since < key->evicted) {
        /* A removal may beat the registration of the same millisecond, time after time. */
        view->missing_since = world->now;
    } else if (!is_within_lease(world, view->missing_since, key->lease_ms)) {
        world_fail(world, "instance %u renews at n%u, and is missing on n%u for a whole lease",
                   key->number, key->home, host->id);
    }
}

/* When nothing has been wrong since before its last write or renewal, all is exact. */
static void check_key_without_faults(const struct host *host, const struct client_key *key)
{
    const struct world *world = host->world;
    const struct key_view *view = &host->views[key->number];
    if (world->healed_at == CLK_NEVER || key->touched < world->healed_at + SETTLED ||
        world->now < key->touched + SPREAD || key->is_contended ||
        is_within_lease(world, key->evicted, key->lease_ms)) {
        return;
    }
    const clk_ns age = world->now - key->touched;
    const clk_ns lease = key->lease_ms != 0 ? CLK_MS(key->lease_ms) : CLK_NEVER / 2;
    const bool is_there = view->version != 0 && !view->lapsed;
    if (key->version == 0 && !key->is_alive ? is_there : age < lease && !is_there) {
        world_fail(world, "key %u is not on n%u as its last write says", key->number, host->id);
    }
    if (is_there && key->lease_ms == 0 && view->version != key->version) {
        world_fail(world, "n%u shows an older version of key %u", host->id, key->number);
    }
    if (is_there && age > lease + SPREAD) {
        world_fail(world, "the lease of key %u has ended, and n%u shows it", key->number, host->id);
    }
}

/* Also in a partition that lasts, of whatever shape. */
static void check_dead_instance_expired(const struct host *host, const struct client_key *key)
{
    const struct world *world = host->world;
    const struct key_view *view = &host->views[key->number];
    const clk_ns since = key->touched > world->parted_since ? key->touched : world->parted_since;
    if (key->lease_ms != 0 && since != CLK_NEVER && view->version != 0 && !view->lapsed &&
        !is_within_lease(world, since + SETTLED, key->lease_ms)) {
        world_fail(world, "instance %u is long dead, and n%u shows it", key->number, host->id);
    }
}

void run_periodic_checks(struct world *world, struct event *event)
{
    uint32_t sides[HOSTS + 1];
    world_schedule(world, event, world_random_delay(world, 1, 500));
    find_partitions(world, sides);
    for (uint32_t id = 1; id <= HOSTS && world->records_max == 0; id++) {
        struct host *host = &world->hosts[id];
        for (uint32_t number = 0; number < KEYS && host->store != NULL; number++) {
            const struct client_key *key = &world->keys[number];
            check_live_instance_visible(host, key,
                                        host_runs(host) && sides[id] == sides[key->home]);
            check_key_without_faults(host, key);
            check_dead_instance_expired(host, key);
        }
    }
}

/* ---- after healing --------------------------------------------------------------------------- */

static bool is_same_record(const struct soft_record *a, const struct soft_record *b)
{
    return a == NULL || b == NULL
               ? a == b
               : a->dot.owner == b->dot.owner && a->dot.incarnation == b->dot.incarnation &&
                     a->dot.counter == b->dot.counter;
}

static const struct host *first_member(const struct world *world)
{
    uint32_t id = 1;
    while (!world->hosts[id].is_member) {
        id++;
    }
    return &world->hosts[id];
}

bool stores_are_equal(const struct world *world)
{
    const struct host *first = first_member(world);
    for (uint32_t id = first->id + 1; id <= HOSTS; id++) {
        for (uint32_t number = 0; number < KEYS && world->hosts[id].is_member; number++) {
            if (!is_same_record(host_get_record(first, number),
                                host_get_record(&world->hosts[id], number))) {
                return false;
            }
        }
    }
    return true;
}

static void check_key_healed(const struct host *host, uint32_t number)
{
    const struct world *world = host->world;
    const struct soft_record *record = host_get_record(host, number);
    const struct key_view *view = &host->views[number];
    if (view->version != (record != NULL ? value_version(record->value) : 0) ||
        (record != NULL && record->lapsed != view->lapsed)) {
        world_fail(world, "n%u was not told of a change of key %u", host->id, number);
    }
    bool is_plain = number >= INSTANCES && number < INSTANCES + PLAIN_KEYS;
    if (is_plain && view->stamp_max > (record != NULL ? record->stamp : 0) &&
        view->stamp_max > world->keys[number].removal_stamp_max) {
        world_fail(world, "n%u had a write of key %u that nobody removed, and it is lost", host->id,
                   number);
    }
}

void check_healed(const struct world *world)
{
    for (uint32_t id = 1; id <= HOSTS; id++) {
        for (uint32_t number = 0; number < KEYS && world->hosts[id].is_member; number++) {
            check_key_healed(&world->hosts[id], number);
        }
    }
}

void check_final_state(const struct world *world)
{
    const struct host *host = first_member(world);
    for (uint32_t number = 0; number < KEYS; number++) {
        const struct soft_record *record = host_get_record(host, number);
        if (record != NULL) {
            check_not_resurrected(host, record);
        }
        if (number < INSTANCES && record != NULL && !world->keys[number].is_alive) {
            world_fail(world, "instance %u is long dead, and still there", number);
        }
    }
}
