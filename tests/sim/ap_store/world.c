/* Events, the network, nodes and their files; and a run. */
#include "ap_store/world.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define WALL_AT_START UINT64_C(1700000000000)
#define FILE_MAX      (64u << 20)

struct message {
    struct list link;
    clk_ns at;
    size_t len;
    uint8_t data[];
};

static const struct world *running;

_Static_assert(sizeof(struct sim_coverage) <= SIM_COUNTERS * sizeof(uint64_t), "they fit");

void sim_describe(char *text, size_t size)
{
    (void)snprintf(text, size, "seed %llu profile %s at %.3f s", (unsigned long long)running->seed,
                   sim_profile_name(running->profile), (double)running->now / 1e9);
}

void world_fail(const struct world *world, const char *format, ...)
{
    char where[160];
    va_list args;
    CHECK(world == running);
    sim_describe(where, sizeof(where));
    printf("VIOLATION %s: ", where);
    va_start(args, format);
    vprintf(format, args);
    va_end(args);
    printf("\n");
    exit(1);
}

void world_trace(const struct world *world, const char *format, ...)
{
    va_list args;
    if (world->verbose > 0) {
        printf("%9.3f ", (double)world->now / 1e9);
        va_start(args, format);
        vprintf(format, args);
        va_end(args);
        printf("\n");
    }
}

/* ---- events ---------------------------------------------------------------------------------- */

void world_schedule(struct world *world, struct event *event, clk_ns after)
{
    heap_set(&world->events, &event->node, world->now + after);
}

clk_ns world_random_delay(struct world *world, uint64_t low_ms, uint64_t high_ms)
{
    return rnd_range(&world->rnd, CLK_MS(low_ms), CLK_MS(high_ms));
}

void world_run_for(struct world *world, clk_ns time)
{
    const clk_ns end = world->now + time;
    struct heap_node *next;
    while ((next = heap_min(&world->events)) != NULL && next->key <= end) {
        struct event *event = CONTAINER_OF(next, struct event, node);
        world->now = next->key;
        world->fingerprint = hash_u64(world->fingerprint + world->now);
        world->coverage->events++;
        heap_remove(&world->events, next);
        event->run(world, event);
    }
    world->now = end;
}

/* The event comes again when the pause is over. */
static bool defer_if_paused(struct host *host, struct event *event)
{
    struct world *world = host->world;
    if (world->now < host->paused_until) {
        world_schedule(world, event,
                       host->paused_until - world->now + world_random_delay(world, 0, 20));
    }
    return world->now < host->paused_until;
}

/* ---- the network ----------------------------------------------------------------------------- */

static void plan_delivery(struct world *world, struct link *link)
{
    if (!list_empty(&link->messages)) {
        clk_ns at = CONTAINER_OF(link->messages.next, struct message, link)->at;
        at = at > link->stalled_until ? at : link->stalled_until;
        world_schedule(world, &link->event, at > world->now ? at - world->now : 0);
    }
}

static bool send_message(void *self, uint32_t to, struct bytes bytes)
{
    const struct host *from = self;
    struct world *world = from->world;
    struct link *link = &world->links[from->id][to];
    world->coverage->messages++;
    world->fingerprint += bytes.len;
    if (link->is_cut || world->hosts[to].store == NULL ||
        rnd_chance_ppm(&world->rnd, link->loss_ppm)) {
        world->coverage->messages_lost++;
        return world->hosts[to].store != NULL;
    }
    struct message *message = mem_alloc(sizeof(*message) + bytes.len);
    message->at = world->now + rnd_range(&world->rnd, CLK_US(50), link->delay_max);
    message->len = bytes.len;
    memcpy(message->data, bytes.data, bytes.len);
    list_push_back(&link->messages, &message->link);
    if (!heap_linked(&link->event.node)) {
        plan_delivery(world, link);
    }
    return true;
}

static void deliver(struct world *world, struct event *event)
{
    struct link *link = CONTAINER_OF(event, struct link, event);
    struct host *to = &world->hosts[link->to];
    if (defer_if_paused(to, event)) {
        return;
    }
    struct message *message = CONTAINER_OF(list_pop_front(&link->messages), struct message, link);
    if (world->verbose > 1) {
        world_trace(world, "n%u <- n%u type %u, %zu bytes", link->to, link->from, message->data[0],
                    message->len);
    }
    ap_store_set_backpressure(to->store, world->now < to->busy_until);
    if (ap_store_receive(to->store, host_now(to), link->from,
                         bytes_of(message->data, message->len)) != ERR_OK) {
        world_fail(world, "n%u refuses a message of n%u", link->to, link->from);
    }
    mem_free(message);
    plan_delivery(world, link);
    host_turn(to);
}

static void lose_messages(struct world *world, struct link *link)
{
    struct list *first;
    while ((first = list_pop_front(&link->messages)) != NULL) {
        mem_free(CONTAINER_OF(first, struct message, link));
    }
    heap_remove(&world->events, &link->event.node);
}

/* ---- files ----------------------------------------------------------------------------------- */

/* A piece at a time, so that the map changes in between, and a crash can come. */
static void save_piece(struct world *world, struct event *event)
{
    struct host *host = CONTAINER_OF(event, struct host, save);
    bool rewrite;
    bool is_all = true;
    if (defer_if_paused(host, event)) {
        return;
    }
    if (ap_store_is_unsaved(host->store, &rewrite)) {
        if (!host->is_rewriting && (rewrite || !host->has_file || host->file.len > FILE_MAX / 16)) {
            ap_store_restart_save(host->store);
            buf_clear(&host->new_file);
            host->is_rewriting = true;
        }
        struct buf piece;
        buf_init(&piece, AP_MESSAGE_MAX);
        is_all = ap_store_save_piece(host->store, &piece);
        struct writer w = writer_of(host->is_rewriting ? &host->new_file : &host->file);
        write_blob(&w, buf_bytes(&piece));
        CHECK(w.err == ERR_OK);
        buf_done(&piece);
    }
    if (is_all && host->is_rewriting) {
        const struct buf before = host->file;
        host->file = host->new_file;
        host->new_file = before;
        host->is_rewriting = false;
        host->has_file = true;
    }
    world_schedule(world, event,
                   is_all ? world_random_delay(world, 100, 10000)
                          : world_random_delay(world, 1, 100));
}

static void load_file(struct host *host)
{
    struct reader r = reader_of(buf_bytes(&host->file));
    host->is_loading = true;
    for (uint32_t number = 1; reader_left(&r) > 0; number++) {
        struct bytes piece = read_blob(&r, AP_MESSAGE_MAX);
        bool after_gap = host->damaged_piece != 0 && number > host->damaged_piece;
        if (number != host->damaged_piece &&
            ap_store_load_piece(host->store, host_now(host), piece, after_gap) != ERR_OK) {
            world_fail(host->world, "n%u refuses its own file", host->id);
        }
    }
    host->is_loading = false;
    host->damaged_piece = 0;
}

/* ---- nodes ----------------------------------------------------------------------------------- */

struct ap_clock_readings host_now(const struct host *host)
{
    const clk_ns now = host->world->now;
    return (struct ap_clock_readings){now + CLK_S(host->id), /* each has its own beginning */
                                      WALL_AT_START + now / CLK_MS(1) + (uint64_t)host->skew_ms,
                                      suspicion_clock_lag(&host->suspicion, now)};
}

bool host_runs(const struct host *host)
{
    return host->store != NULL && host->world->now >= host->paused_until;
}

void host_turn(struct host *host)
{
    const struct ap_clock_readings now = host_now(host);
    if (host->world->now - host->turned > CLK_S(2)) {
        host->resumed = host->world->now;
    }
    host->turned = host->world->now;
    clk_ns at = ap_store_run_due_work(host->store, now);
    if (at < now.ns || at > now.ns + AP_ROUND) {
        world_fail(host->world, "n%u wants its next turn in the past, or after a round", host->id);
    }
    world_schedule(host->world, &host->turn, at - now.ns);
    record_takeovers(host);
}

static void on_host_timer(struct world *world, struct event *event)
{
    (void)world;
    struct host *host = CONTAINER_OF(event, struct host, turn);
    if (!defer_if_paused(host, event)) {
        host_turn(host);
    }
}

static void learn_members(struct world *world, struct event *event)
{
    struct host *host = CONTAINER_OF(event, struct host, learn);
    uint32_t members[HOSTS];
    size_t count = 0;
    if (host->store == NULL || defer_if_paused(host, event)) {
        return;
    }
    for (uint32_t id = 1; id <= HOSTS; id++) {
        if (world->hosts[id].is_member) {
            members[count++] = id;
        }
    }
    ap_store_set_members(host->store, host_now(host), members, count);
    host_turn(host);
}

void host_start(struct host *host)
{
    struct world *world = host->world;
    const struct ap_cfg cfg = {.node = host->id,
                               .seed = {rnd_u64(&world->rnd), rnd_u64(&world->rnd)},
                               .records_max = world->records_max};
    const struct ap_host_callbacks env = {host, send_message, check_change, check_lease_expiry,
                                          NULL};
    world_trace(world, "n%u starts", host->id);
    host->store = ap_store_new(&cfg, &env, host_now(host));
    /* else it beats like a released version */
    if (ap_store_last_local_write_id(host->store).incarnation % 8 != 0) {
        ap_store_allow_short_heartbeats(host->store);
    }
    host->turned = world->now;
    host->resumed = 0;
    load_file(host);
    learn_members(world, &host->learn);
    world_schedule(world, &host->save, world_random_delay(world, 1, 1000));
}

void host_crash(struct host *host)
{
    struct world *world = host->world;
    struct sim_coverage *c = world->coverage;
    struct ap_store_stats counts;
    if (host->store == NULL) {
        return;
    }
    ap_store_get_counts(host->store, &counts);
    c->writes += counts.writes;
    c->renewals += counts.renewals;
    c->lapses += counts.lapses;
    c->take_overs += counts.take_overs;
    c->pulls += counts.pulls;
    c->audits += counts.audits;
    c->dropped += counts.dropped;
    c->forgotten_early += counts.forgotten_early;
    c->refused += counts.refused;
    world->fingerprint += counts.digest;
    ap_store_free(host->store);
    host->store = NULL;
    forget_lost_removals(world);
    host->paused_until = host->busy_until = 0;
    host->suspicion = (struct suspicion_local_stall_clock){0};
    host->has_file = host->is_rewriting = false;
    memset(host->views, 0, sizeof(host->views));
    heap_remove(&world->events, &host->turn.node);
    heap_remove(&world->events, &host->save.node);
    for (uint32_t id = 1; id <= HOSTS; id++) {
        lose_messages(world, &world->links[id][host->id]);
        lose_messages(world, &world->links[host->id][id]);
    }
}

/* ---- a run ----------------------------------------------------------------------------------- */

static void build_world(struct world *world)
{
    const uint64_t count = rnd_range(&world->rnd, 3, HOSTS);
    heap_init(&world->events);
    world->versions = mem_alloc_array(VERSIONS_MAX, sizeof(*world->versions));
    for (uint32_t id = 1; id <= HOSTS; id++) {
        struct host *host = &world->hosts[id];
        *host = (struct host){.world = world, .id = id, .is_member = id <= count};
        host->turn.run = on_host_timer;
        host->save.run = save_piece;
        host->learn.run = learn_members;
        buf_init(&host->file, FILE_MAX);
        buf_init(&host->new_file, FILE_MAX);
        buf_init(&host->old_file, FILE_MAX);
        for (uint32_t to = 1; to <= HOSTS; to++) {
            struct link *link = &world->links[id][to];
            *link = (struct link){.event.run = deliver, .from = id, .to = to};
            list_init(&link->messages);
        }
    }
    faults_init(world);
    faults_heal(world);
    clients_start(world);
    world->next_check.run = run_periodic_checks;
    world_schedule(world, &world->next_check, 0);
}

static void free_world(struct world *world)
{
    for (uint32_t id = 1; id <= HOSTS; id++) {
        host_crash(&world->hosts[id]);
        buf_done(&world->hosts[id].file);
        buf_done(&world->hosts[id].new_file);
        buf_done(&world->hosts[id].old_file);
    }
    heap_done(&world->events);
    mem_free(world->versions);
    mem_free(world);
}

/* Leases go on ending, and instances renew; but an instant comes at which nothing is under way. */
static void await_equal_stores(struct world *world)
{
    const clk_ns healed = world->now;
    world->clients_rest = true;
    do {
        if (world->now - healed >= ROUNDS_EQUAL * AP_ROUND) {
            world_fail(world, "the maps differ %d rounds after healing", ROUNDS_EQUAL);
        }
        world_run_for(world, AP_ROUND / 10);
    } while (!stores_are_equal(world));
    world_trace(world, "the maps are equal");
    world->coverage->healings++;
    world->coverage->equal_after[(world->now - healed + AP_ROUND - 1) / AP_ROUND]++;
    check_healed(world);
    world->clients_rest = false;
}

uint64_t sim_run(uint64_t seed, size_t profile, int verbose, struct sim_coverage *coverage)
{
    struct world *world = mem_alloc(sizeof(*world));
    running = world;
    world->seed = seed;
    world->profile = profile;
    world->verbose = verbose;
    world->coverage = coverage;
    rnd_init(&world->rnd, seed);
    build_world(world);
    world_run_for(world, world_random_delay(world, 0, 8000));
    for (uint64_t storms = rnd_range(&world->rnd, 1, 3); storms > 0; storms--) {
        faults_begin(world);
        world_run_for(
            world, world_random_delay(world, 3000, world->has_long_quiet_periods ? 90000 : 30000));
        faults_heal(world);
        await_equal_stores(world);
        world_run_for(world, world_random_delay(world, 0, 25000));
        if (world->has_long_quiet_periods) {
            world_run_for(world, world_random_delay(world, 40000, 120000));
            faults_old_file(world);
            world_run_for(world, rnd_below(&world->rnd, 2) * world_random_delay(world, 0, 15000));
            faults_heal(world);
            await_equal_stores(world);
            world_run_for(world, CLK_S(6));
        }
    }
    world->clients_rest = true;
    world_run_for(world, CLK_S(25));
    await_equal_stores(world);
    check_final_state(world);
    coverage->runs++;
    coverage->virtual_ms += world->now / CLK_MS(1);
    uint64_t fingerprint = world->fingerprint;
    free_world(world);
    return fingerprint;
}

void sim_coverage_print(const struct sim_coverage *c, double took)
{
    printf("%llu runs, %.0f s simulated in %.1f s: %.0f events per second\n",
           (unsigned long long)c->runs, (double)c->virtual_ms / 1e3, took,
           (double)c->events / took);
    for (size_t i = 0; i < FAULTS; i++) {
        sim_print_counter(FAULT_NAMES[i], c->faults[i]);
    }
    sim_print_counter("messages", c->messages);
    sim_print_counter("messages lost", c->messages_lost);
    sim_print_counter("writes", c->writes);
    sim_print_counter("renewals", c->renewals);
    sim_print_counter("leases ended", c->lapses);
    sim_print_counter("records taken over", c->take_overs);
    sim_print_counter("pulls", c->pulls);
    sim_print_counter("audits", c->audits);
    sim_print_counter("dropped by audits", c->dropped);
    sim_print_counter("forgotten early", c->forgotten_early);
    sim_print_counter("refused for room", c->refused);
    sim_print_counter("healings", c->healings);
    for (int rounds = 1; rounds <= ROUNDS_EQUAL; rounds++) {
        char name[32];
        (void)snprintf(name, sizeof(name), "equal in round %d", rounds);
        if (c->equal_after[rounds] > 0) {
            sim_print_counter(name, c->equal_after[rounds]);
        }
    }
}
