/* Clients. A key is its number; a value is a version, and perhaps padding.
 *
 *   instances   have a lease, renew three times in it, register again when they are not known,
 *               change the node that they talk to, are removed by others, die, or leave in order
 *   plain keys  are put and removed by clients, without a lease
 *   kept keys   are amended and retired by the nodes themselves */
#include "ap_store/world.h"

uint32_t key_number(struct bytes key)
{
    CHECK(key.len == sizeof(uint32_t) && get_u32(key.data) < KEYS);
    return get_u32(key.data);
}

uint32_t value_version(struct bytes value)
{
    CHECK(value.len >= sizeof(uint32_t));
    return get_u32(value.data);
}

static struct bytes name_of(const struct key *key)
{
    return bytes_of(&key->number, sizeof(key->number));
}

const struct soft_record *host_get(const struct host *host, uint32_t key)
{
    return ap_store_get(host->soft, name_of(&host->world->keys[key]));
}

/* NULL: the one that was tried does not answer. */
static struct host *try_a_host(struct world *world)
{
    struct host *host = &world->hosts[rnd_range(&world->rnd, 1, HOSTS)];
    return host_runs(host) ? host : NULL;
}

static void note_write(const struct world *world, struct key *key, uint32_t version)
{
    key->is_contended = world->now < key->touched + SPREAD;
    key->version = version;
    key->touched = world->now;
}

static bool write_version(struct host *host, struct key *key)
{
    static uint8_t value[64 * 1024];
    struct world *world = host->world;
    const uint32_t version = ++world->version_count;
    CHECK(version < VERSIONS_MAX && world->value_bytes_max + sizeof(version) <= sizeof(value));
    put_u32(value, version);
    size_t len = sizeof(version) + rnd_range(&world->rnd, 0, world->value_bytes_max);
    const struct ap_write write = {name_of(key), bytes_of(value, len), key->lease_ms};
    world_trace(world, "client at n%u: key %u is version %u", host->id, key->number, version);
    enum err err = key->number < INSTANCES + PLAIN_KEYS
                       ? ap_store_put(host->soft, host_now(host), &write)
                       : ap_store_amend(host->soft, host_now(host), &write);
    if (err != ERR_OK && (err != ERR_FULL || world->records_max == 0)) {
        world_fail(world, "n%u refuses a write: %s", host->id, err_name(err));
    }
    if (err == ERR_OK) {
        note_write(world, key, version);
    }
    return err == ERR_OK;
}

static void remove_key(struct host *host, struct key *key)
{
    struct world *world = host->world;
    const uint32_t version = host->views[key->number].version;
    world_trace(world, "client at n%u: key %u is removed", host->id, key->number);
    if (key->number >= INSTANCES + PLAIN_KEYS) {
        ap_store_retire(host->soft, host_now(host), name_of(key));
    } else if (ap_store_remove(host->soft, host_now(host), name_of(key)) != ERR_OK) {
        world_fail(world, "n%u refuses a removal", host->id);
    } else if (version != 0) {
        world->versions[version].removed_by = ap_store_last_write(host->soft);
    }
    note_write(world, key, 0);
}

static void renew_instance(struct host *host, struct key *key, bool is_new)
{
    struct world *world = host->world;
    if (world->verbose > 1) {
        world_trace(world, "client at n%u: key %u is renewed", host->id, key->number);
    }
    if ((!is_new && ap_store_renew_lease(host->soft, host_now(host), name_of(key)) == ERR_OK) ||
        write_version(host, key)) {
        key->touched = host->views[key->number].renewed = world->now;
        key->version = host->views[key->number].version; /* a removal may have died with its node */
    }
}

/* Somebody else removes it, perhaps where it does not hear of that for a long time. */
static void evict_instance(struct world *world, struct key *key)
{
    struct host *host = try_a_host(world);
    if (host != NULL) {
        key->evicted = world->now;
        remove_key(host, key);
        host_turn(host);
    }
}

static void instance_acts(struct world *world, struct event *event)
{
    struct key *key = CONTAINER_OF(event, struct key, event);
    const uint64_t luck = world->clients_rest ? 99 : rnd_below(&world->rnd, 100);
    struct host *host = &world->hosts[key->home];
    world_plan(world, event, CLK_MS(key->lease_ms / 3));
    if (luck < 10 || !host_runs(host)) {
        host = try_a_host(world);
    }
    if (host == NULL) {
        world_plan(world, event, CLK_MS(20));
        return;
    }
    key->home = host->id;
    if (key->is_alive && luck >= 10 && luck < 18) {
        key->is_alive = false;
        world_trace(world, "instance %u dies", key->number);
        if (world->has_long_calms && key->number % 2 == 0) {
            world_plan(world, event, world_ms_between(world, 0, 300000)); /* and is forgotten */
        }
        if (luck < 14) {
            remove_key(host, key);
        }
    } else if (key->is_alive && luck >= 21 && luck < 24) {
        evict_instance(world, key);
        renew_instance(host, key, false);
    } else if (key->is_alive || luck < 15) {
        renew_instance(host, key, !key->is_alive || luck == 20);
        key->is_alive = true;
    }
    host_turn(host);
}

static void writer_acts(struct world *world, struct event *event)
{
    struct key *key = CONTAINER_OF(event, struct key, event);
    struct host *host = try_a_host(world);
    /* Some are left alone for longer than a removal is remembered. */
    uint64_t longest_ms = key->number % 2 == 0 ? 4000 : world->has_long_calms ? 120000 : 30000;
    world_plan(world, event, world_ms_between(world, 0, host != NULL ? longest_ms : 20));
    if (host == NULL || world->clients_rest) {
        return;
    }
    if (host->views[key->number].version != 0 && rnd_below(&world->rnd, 2) == 0) {
        remove_key(host, key);
    } else {
        (void)write_version(host, key);
    }
    host_turn(host);
}

void clients_start(struct world *world)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        struct key *key = &world->keys[i];
        *key = (struct key){.number = i, .home = 1};
        key->event.run = i < INSTANCES ? instance_acts : writer_acts;
        key->lease_ms = i < INSTANCES ? rnd_range(&world->rnd, 4000, 9000) : 0;
        world_plan(world, &key->event, world_ms_between(world, 1, 2000));
    }
}
