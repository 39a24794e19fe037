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

static struct bytes key_bytes(const struct client_key *key)
{
    return bytes_of(&key->number, sizeof(key->number));
}

const struct soft_record *host_get_record(const struct host *host, uint32_t key)
{
    return ap_store_get(host->store, key_bytes(&host->world->keys[key]));
}

/* NULL: the one that was tried does not answer. */
static struct host *pick_running_host(struct world *world)
{
    struct host *host = &world->hosts[rnd_range(&world->rnd, 1, HOSTS)];
    return host_runs(host) ? host : NULL;
}

static void note_write(const struct world *world, struct client_key *key, uint32_t version)
{
    key->is_contended = world->now < key->touched + SPREAD;
    key->version = version;
    key->touched = world->now;
}

static bool write_version(struct host *host, struct client_key *key)
{
    static uint8_t value[64 * 1024];
    struct world *world = host->world;
    const uint32_t version = ++world->version_count;
    CHECK(version < VERSIONS_MAX && world->value_bytes_max + sizeof(version) <= sizeof(value));
    put_u32(value, version);
    size_t len = sizeof(version) + rnd_range(&world->rnd, 0, world->value_bytes_max);
    const struct ap_write_request write = {key_bytes(key), bytes_of(value, len), key->lease_ms};
    world_trace(world, "client at n%u: key %u is version %u", host->id, key->number, version);
    enum err err = key->number < INSTANCES + PLAIN_KEYS
                       ? ap_store_put(host->store, host_now(host), &write)
                       : ap_store_put_keeping_stamp(host->store, host_now(host), &write);
    if (err != ERR_OK && (err != ERR_FULL || world->records_max == 0)) {
        world_fail(world, "n%u refuses a write: %s", host->id, err_name(err));
    }
    if (err == ERR_OK) {
        note_write(world, key, version);
    }
    return err == ERR_OK;
}

static void remove_key(struct host *host, struct client_key *key)
{
    struct world *world = host->world;
    const uint32_t version = host->views[key->number].version;
    world_trace(world, "client at n%u: key %u is removed", host->id, key->number);
    if (key->number >= INSTANCES + PLAIN_KEYS) {
        ap_store_remove_keeping_stamp(host->store, host_now(host), key_bytes(key));
    } else if (ap_store_remove(host->store, host_now(host), key_bytes(key)) != ERR_OK) {
        world_fail(world, "n%u refuses a removal", host->id);
    } else if (version != 0) {
        world->versions[version].removed_by = ap_store_last_local_write_id(host->store);
    }
    note_write(world, key, 0);
}

static void renew_instance(struct host *host, struct client_key *key, bool is_new)
{
    struct world *world = host->world;
    if (world->verbose > 1) {
        world_trace(world, "client at n%u: key %u is renewed", host->id, key->number);
    }
    if ((!is_new && ap_store_renew_lease(host->store, host_now(host), key_bytes(key)) == ERR_OK) ||
        write_version(host, key)) {
        key->touched = host->views[key->number].renewed = world->now;
        key->version = host->views[key->number].version; /* a removal may have died with its node */
    }
}

/* Somebody else removes it, perhaps where it does not hear of that for a long time. */
static void evict_instance(struct world *world, struct client_key *key)
{
    struct host *host = pick_running_host(world);
    if (host != NULL) {
        key->evicted = world->now;
        remove_key(host, key);
        host_turn(host);
    }
}

static void run_instance_step(struct world *world, struct event *event)
{
    struct client_key *key = CONTAINER_OF(event, struct client_key, event);
    const uint64_t luck = world->clients_rest ? 99 : rnd_below(&world->rnd, 100);
    struct host *host = &world->hosts[key->home];
    world_schedule(world, event, CLK_MS(key->lease_ms / 3));
    if (luck < 10 || !host_runs(host)) {
        host = pick_running_host(world);
    }
    if (host == NULL) {
        world_schedule(world, event, CLK_MS(20));
        return;
    }
    key->home = host->id;
    if (key->is_alive && luck >= 10 && luck < 18) {
        key->is_alive = false;
        world_trace(world, "instance %u dies", key->number);
        if (world->has_long_quiet_periods && key->number % 2 == 0) {
            /* and is forgotten */
            world_schedule(world, event, world_random_delay(world, 0, 300000));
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

static void run_writer_step(struct world *world, struct event *event)
{
    struct client_key *key = CONTAINER_OF(event, struct client_key, event);
    struct host *host = pick_running_host(world);
    /* Some are left alone for longer than a removal is remembered. */
    uint64_t longest_ms = key->number % 2 == 0            ? 4000
                          : world->has_long_quiet_periods ? 120000
                                                          : 30000;
    world_schedule(world, event, world_random_delay(world, 0, host != NULL ? longest_ms : 20));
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
        struct client_key *key = &world->keys[i];
        *key = (struct client_key){.number = i, .home = 1};
        key->event.run = i < INSTANCES ? run_instance_step : run_writer_step;
        key->lease_ms = i < INSTANCES ? rnd_range(&world->rnd, 4000, 9000) : 0;
        world_schedule(world, &key->event, world_random_delay(world, 1, 2000));
    }
}
