/* Profiles, and what goes wrong in a storm. */
#include "ap_store/world.h"

#define BIT(fault) (1u << FAULT_##fault)
#define CUTS       (BIT(PARTITION) | BIT(BRIDGE) | BIT(CHAIN) | BIT(ONE_WAY) | BIT(REPAIR))
#define NETWORK    (CUTS | BIT(LOSS) | BIT(DELAY) | BIT(STALL) | BIT(BUSY))
#define PROCESSES  (BIT(PAUSE) | BIT(CRASH) | BIT(WIPE) | BIT(CLOCK))
#define MEMBERS    (BIT(JOIN) | BIT(LEAVE) | BIT(FADE))
#define ALL        ((1u << FAULTS) - 1)

const char *const FAULT_NAMES[FAULTS] = {
    "partition",  "bridge",     "chain",        "one-way cut",   "loss",        "delay", "stall",
    "mend",       "pause",      "busy",         "crash",         "crash loop",  "wiped", "damage",
    "older file", "clock jump", "member joins", "member leaves", "member fades"};

static const struct fault_profile {
    const char *name;
    uint32_t faults;
    uint32_t records_max;
    uint32_t value_bytes_max;
    bool has_long_quiet_periods;
} PROFILES[] = {
    /* clang-format off */
    {"cuts",       CUTS,                                           0,            0,     false},
    {"network",    NETWORK,                                        0,            0,     false},
    {"processes",  PROCESSES | BIT(PARTITION) | BIT(REPAIR),       0,            0,     false},
    {"restarts",   BIT(CRASH_LOOP) | BIT(WIPE) | BIT(CLOCK) | BIT(LOSS), 0,      0,     false},
    {"members",    MEMBERS | CUTS | BIT(CRASH),                    0,            0,     false},
    {"pages",      NETWORK | PROCESSES | BIT(DAMAGE),              0,            60000, false},
    {"memory",     CUTS | BIT(CRASH) | BIT(PAUSE),                 0,            0,     true},
    {"leavers",    MEMBERS | CUTS | BIT(LOSS) | BIT(CRASH) | BIT(CRASH_LOOP) | BIT(WIPE), 0, 0,     true},
    {"room",       NETWORK | PROCESSES,                            KEYS / 2,     0,     false},
    {"everything", ALL,                                            0,            0,     false},
    /* clang-format on */
};

size_t sim_profile_count(void)
{
    return sizeof(PROFILES) / sizeof(PROFILES[0]);
}

const char *sim_profile_name(size_t profile)
{
    return PROFILES[profile].name;
}

size_t sim_profile_by_seed(uint64_t seed)
{
    return seed % sim_profile_count();
}

/* ---- the network ----------------------------------------------------------------------------- */

static struct host *pick_host(struct world *world, bool is_member)
{
    uint32_t first = (uint32_t)rnd_below(&world->rnd, HOSTS);
    for (uint32_t i = 0; i < HOSTS; i++) {
        struct host *host = &world->hosts[1 + (first + i) % HOSTS];
        if (host->is_member == is_member) {
            return host;
        }
    }
    return NULL;
}

static void repair_links(struct world *world)
{
    for (uint32_t from = 1; from <= HOSTS; from++) {
        for (uint32_t to = 1; to <= HOSTS; to++) {
            struct link *link = &world->links[from][to];
            link->is_cut = false;
            link->loss_ppm = 0;
            link->delay_max = HOP_MAX;
        }
    }
}

/* Each node gets a place in a row; those further apart than `reach` hear nothing of each other. */
static void partition_by_distance(struct world *world, uint32_t places, uint32_t reach)
{
    uint64_t at[HOSTS + 1];
    for (uint32_t id = 1; id <= HOSTS; id++) {
        at[id] = rnd_below(&world->rnd, places);
        world_trace(world, "  n%u is at %llu", id, (unsigned long long)at[id]);
    }
    for (uint32_t from = 1; from <= HOSTS; from++) {
        for (uint32_t to = 1; to <= HOSTS; to++) {
            world->links[from][to].is_cut = at[from] > at[to] + reach || at[to] > at[from] + reach;
        }
    }
}

/* Some links, or all that leave one node, or all that come to it. */
static void degrade_links(struct world *world, enum fault fault, uint32_t id)
{
    const uint64_t which = rnd_below(&world->rnd, 3);
    for (uint32_t from = 1; from <= HOSTS; from++) {
        for (uint32_t to = 1; to <= HOSTS; to++) {
            struct link *link = &world->links[from][to];
            if (which == 0 ? rnd_below(&world->rnd, 4) != 0 : (which == 1 ? from : to) != id) {
                continue;
            }
            world_trace(world, "  n%u -> n%u", from, to);
            if (fault == FAULT_ONE_WAY) {
                link->is_cut = true;
            } else if (fault == FAULT_LOSS) {
                link->loss_ppm = (uint32_t)rnd_range(&world->rnd, 50000, 700000);
            } else if (fault == FAULT_DELAY) {
                link->delay_max = world_random_delay(world, 20, 1500);
            } else {
                link->stalled_until = world->now + world_random_delay(world, 100, 5000);
            }
        }
    }
}

/* ---- nodes ----------------------------------------------------------------------------------- */

static void copy_file(struct buf *to, const struct buf *from)
{
    buf_clear(to);
    enum err err = buf_append(to, buf_bytes(from));
    CHECK(err == ERR_OK);
}

static void back_files_up(struct world *world)
{
    for (uint32_t id = 1; id <= HOSTS; id++) {
        copy_file(&world->hosts[id].old_file, &world->hosts[id].file);
    }
}

static void restart_or_crash_again(struct world *world, struct event *event)
{
    struct host *host = CONTAINER_OF(event, struct host, restart);
    if (host->store != NULL) {
        world_trace(world, "n%u crashes again", host->id);
        host_crash(host);
        world_schedule(world, event, world_random_delay(world, 10, 300));
        return;
    }
    host_start(host);
    if (host->crashes_left > 0) {
        host->crashes_left--;
        world_schedule(world, event, world_random_delay(world, 50, 3000));
    }
}

static void crash_host(struct world *world, struct host *host, enum fault fault)
{
    host_crash(host);
    if (fault == FAULT_WIPE) {
        buf_clear(&host->file);
    } else if (fault == FAULT_DAMAGE) {
        host->damaged_piece = (uint32_t)rnd_range(&world->rnd, 1, 4);
    } else if (fault == FAULT_OLD_FILE) {
        copy_file(&host->file, &host->old_file);
    } else if (fault == FAULT_CRASH_LOOP) {
        host->crashes_left = 2 * AP_INCARNATIONS;
    }
    bool is_quick = fault == FAULT_CRASH_LOOP || rnd_below(&world->rnd, 2) == 0;
    world_schedule(world, &host->restart, world_random_delay(world, 10, is_quick ? 500 : 20000));
}

static void jump_clock(struct world *world, struct host *host)
{
    static const int64_t MOST_MS[] = {100, 5000, 3600000, INT64_C(1000) * 86400 * 365 * 40};
    int64_t most = MOST_MS[rnd_below(&world->rnd, 4)];
    host->skew_ms = (int64_t)rnd_below(&world->rnd, 2 * (uint64_t)most) - most;
    world_trace(world, "  by %lld ms", (long long)host->skew_ms);
}

/* Its last writes come with gaps, and nobody can ask it for the rest. */
static void isolate_before_leaving(struct world *world, uint32_t id)
{
    world->fading = id;
    for (uint32_t other = 1; other <= HOSTS; other++) {
        world->links[other][id].is_cut = true;
        world->links[id][other].loss_ppm = 500000;
    }
}

static void change_members(struct world *world, struct host *host, bool joins)
{
    uint32_t count = 0;
    for (uint32_t id = 1; id <= HOSTS; id++) {
        count += world->hosts[id].is_member;
    }
    if (host == NULL || (!joins && count <= 2)) {
        return;
    }
    world_trace(world, "  n%u", host->id);
    host->is_member = joins;
    host->crashes_left = 0;
    host_crash(host);
    if (joins && rnd_below(&world->rnd, 2) == 0) { /* else it is taken back, on its disk */
        buf_clear(&host->file);
        buf_clear(&host->old_file);
    }
    heap_remove(&world->events, &host->restart.node);
    if (joins) {
        world_schedule(world, &host->restart, world_random_delay(world, 0, 3000));
    }
    for (uint32_t id = 1; id <= HOSTS; id++) {
        world_schedule(world, &world->hosts[id].learn, world_random_delay(world, 0, 3000));
    }
}

static void inject_fault(struct world *world, enum fault fault, struct host *host)
{
    if (fault <= FAULT_CHAIN) {
        uint32_t places = fault == FAULT_PARTITION ? 2 + (uint32_t)rnd_below(&world->rnd, 2)
                          : fault == FAULT_BRIDGE  ? 3
                                                   : 5;
        partition_by_distance(world, places, fault != FAULT_PARTITION);
    } else if (fault <= FAULT_STALL) {
        degrade_links(world, fault, host->id);
    } else if (fault == FAULT_REPAIR) {
        repair_links(world);
    } else if (fault == FAULT_PAUSE) {
        if (host_runs(host)) {
            host->paused_until = world->now + world_random_delay(world, 50, 15000);
        }
    } else if (fault == FAULT_BUSY) {
        host->busy_until = world->now + world_random_delay(world, 50, 3000);
        suspicion_record_local_stall(&host->suspicion, world->now, host->busy_until);
    } else if (fault <= FAULT_OLD_FILE) {
        crash_host(world, host, fault);
    } else if (fault == FAULT_CLOCK) {
        jump_clock(world, host);
    } else if (fault == FAULT_FADE) {
        isolate_before_leaving(world, host->id);
    } else if (fault == FAULT_JOIN) {
        change_members(world, pick_host(world, false), true);
    } else {
        change_members(world, host, false);
    }
}

static void next_fault(struct world *world, struct event *event)
{
    enum fault fault;
    do {
        fault = (enum fault)rnd_below(&world->rnd, FAULTS);
    } while ((world->fault_set >> fault & 1) == 0);
    struct host *host = pick_host(world, true);
    if (world->fading != 0) {
        fault = FAULT_LEAVE;
        host = &world->hosts[world->fading];
        world->fading = 0;
    }
    world_trace(world, "FAULT %s (n%u)", FAULT_NAMES[fault], host->id);
    world->coverage->faults[fault]++;
    inject_fault(world, fault, host);
    if (rnd_below(&world->rnd, 4) == 0) {
        back_files_up(world);
    }
    bool has_cuts_only = (world->fault_set & ~CUTS) == 0;
    world->parted_since = has_cuts_only && fault <= FAULT_CHAIN ? world->now : CLK_NEVER;
    /* Some last: much shows only when a whole lease passes in them. */
    uint64_t longest_ms = world->has_long_quiet_periods ? 80000 : 20000;
    world_schedule(
        world, event,
        world_random_delay(world, 0, rnd_below(&world->rnd, 4) == 0 ? longest_ms : 2500));
}

/* ---- storms and calms ------------------------------------------------------------------------ */

void faults_init(struct world *world)
{
    const struct fault_profile *profile = &PROFILES[world->profile];
    world->fault_set = profile->faults;
    world->records_max = profile->records_max;
    world->value_bytes_max = profile->value_bytes_max;
    world->has_long_quiet_periods = profile->has_long_quiet_periods;
    world->grant_ms = rnd_below(&world->rnd, 2) * GRANT_MS;
    world->next_fault.run = next_fault;
    for (uint32_t id = 1; id <= HOSTS; id++) {
        world->hosts[id].restart.run = restart_or_crash_again;
    }
}

void faults_begin(struct world *world)
{
    world->healed_at = CLK_NEVER;
    if (pick_host(world, true)->old_file.len == 0) {
        back_files_up(world);
    }
    world_schedule(world, &world->next_fault, 0);
}

void faults_heal(struct world *world)
{
    world_trace(world, "HEALED");
    heap_remove(&world->events, &world->next_fault.node);
    repair_links(world);
    world->parted_since = CLK_NEVER;
    world->healed_at = world->now;
    world->fading = 0;
    for (uint32_t id = 1; id <= HOSTS; id++) {
        struct host *host = &world->hosts[id];
        host->paused_until = host->busy_until = 0;
        host->crashes_left = 0;
        heap_remove(&world->events, &host->restart.node);
        if (host->is_member && host->store == NULL) {
            host_start(host);
        } else if (host->is_member) {
            world_schedule(world, &host->save, world_random_delay(world, 0, 1000));
        }
        world_schedule(world, &host->learn, 0);
        for (uint32_t to = 1; to <= HOSTS; to++) {
            struct link *link = &world->links[id][to];
            link->stalled_until = 0;
            if (heap_linked(&link->event.node)) {
                world_schedule(world, &link->event, 0);
            }
        }
    }
}

void faults_old_file(struct world *world)
{
    struct host *host = pick_host(world, true);
    world_trace(world, "FAULT older file, alone (n%u)", host->id);
    world->coverage->faults[FAULT_OLD_FILE]++;
    world->healed_at = CLK_NEVER;
    host_crash(host);
    copy_file(&host->file, &host->old_file);
    for (uint32_t id = 1; id <= HOSTS; id++) {
        world->links[id][host->id].is_cut = world->links[host->id][id].is_cut = true;
    }
    host_start(host);
}
