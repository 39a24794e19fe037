/* Collects load reports from the edge threads, sends them to the leader, and delivers them to the
 * leader's listener.
 *
 * A request that is queued for a service with no instance up needs no message of its own. It
 * triggers the next report early, and reports repeat quickly while any request is queued. Lost
 * messages and leader changes therefore need no special handling. */
#include "fleet/fleet.h"
#include "load_report/load_report_priv.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#define REMIND_EVERY CLK_MS(100)
#define HEARD_FOR    (LOAD_REPORT_EVERY * 5 / 2)

struct load_report_sample {
    struct map_node by_key;
    struct counts counts;
    uint32_t release;
    size_t len;
    uint8_t service[];
};

struct sample_key {
    struct bytes service;
    uint32_t release;
};

/* ---- samples --------------------------------------------------------------------------------- */

static bool sample_has_key(const struct map_node *node, const void *key)
{
    const struct load_report_sample *sample =
        CONTAINER_OF_CONST(node, struct load_report_sample, by_key);
    const struct sample_key *wanted = key;
    return sample->release == wanted->release &&
           bytes_eq(bytes_of(sample->service, sample->len), wanted->service);
}

static struct counts *counts_in(const struct load_report *gauges, struct map *samples,
                                struct bytes service, uint32_t release)
{
    const struct sample_key key = {service, release};
    uint64_t hash = hash_bytes(gauges->seed, service) ^ hash_u64(release);
    struct map_node *node = map_find(samples, hash, sample_has_key, &key);
    if (node != NULL) {
        return &CONTAINER_OF(node, struct load_report_sample, by_key)->counts;
    }
    struct load_report_sample *sample = mem_alloc(sizeof(*sample) + service.len);
    sample->release = release;
    sample->len = service.len;
    memcpy(sample->service, service.data, service.len);
    map_insert(samples, &sample->by_key, hash);
    return &sample->counts;
}

static void samples_free(struct map *samples)
{
    for (struct map_node *node = map_next(samples, NULL); node != NULL;) {
        struct load_report_sample *sample = CONTAINER_OF(node, struct load_report_sample, by_key);
        node = map_next(samples, node);
        mem_free(sample);
    }
    map_done(samples);
}

static void counts_write(struct writer *w, const struct counts *counts)
{
    const struct counts_load *load = &counts->load;
    const uint64_t *latency = counts->answers.latency;
    uint32_t buckets = 0;
    write_varint(w, load->requests);
    write_varint(w, load->busy_us);
    write_varint(w, load->in_flight);
    write_varint(w, load->held);
    write_varint(w, load->cpu_us);
    write_varint(w, load->measured_us);
    write_varint(w, load->instances);
    write_varint(w, counts->answers.attempts);
    write_varint(w, counts->answers.errors);
    for (uint32_t i = 0; i < COUNTS_BUCKETS; i++) {
        buckets += latency[i] > 0 ? 1 : 0;
    }
    write_varint(w, buckets);
    for (uint32_t i = 0; i < COUNTS_BUCKETS; i++) {
        if (latency[i] > 0) {
            write_varint(w, i);
            write_varint(w, latency[i]);
        }
    }
}

/* Decodes counts from a report. Returns false if the data is malformed. */
static bool counts_read(struct reader *r, struct counts *counts)
{
    *counts = (struct counts){.load = {.requests = read_varint(r)}};
    counts->load.busy_us = read_varint(r);
    counts->load.in_flight = read_varint(r);
    counts->load.held = read_varint(r);
    counts->load.cpu_us = read_varint(r);
    counts->load.measured_us = read_varint(r);
    counts->load.instances = read_varint(r);
    counts->answers.attempts = read_varint(r);
    counts->answers.errors = read_varint(r);
    for (uint64_t left = read_varint(r); left > 0 && reader_ok(r); left--) {
        uint64_t bucket = read_varint(r);
        if (bucket >= COUNTS_BUCKETS) {
            return false;
        }
        counts->answers.latency[bucket] = read_varint(r);
    }
    return reader_ok(r);
}

/* ---- collecting a report --------------------------------------------------------------------- */

static void round_start(struct load_report *gauges);

static void gather_counts(void *context, struct bytes service, uint32_t release,
                          const struct counts *counts)
{
    struct load_report *gauges = context;
    struct counts *sum = counts_in(gauges, &gauges->gathered, service, release);
    counts_add_load(&sum->load, &counts->load);
    counts_add_answers(&sum->answers, &counts->answers);
}

static void round_visit(struct load_report_tour *tour, struct load_report_source *source)
{
    source->collect(source, gather_counts, tour->gauges);
}

/* Sends the collected counts to the leader. Returns whether any requests are queued, waiting for an
 * instance. */
static bool send_gathered(struct load_report *gauges)
{
    struct buf body;
    bool held = false;
    buf_init(&body, lanes_row(LANES_GAUGES)->max);
    struct writer w = writer_of(&body);
    write_u8(&w, LOAD_REPORT_REPORT);
    write_varint(&w, gauges->round_span / CLK_US(1));
    MAP_FOREACH (node, &gauges->gathered) {
        const struct load_report_sample *sample =
            CONTAINER_OF(node, struct load_report_sample, by_key);
        write_blob(&w, bytes_of(sample->service, sample->len));
        write_varint(&w, sample->release);
        counts_write(&w, &sample->counts);
        held = held || sample->counts.load.held > 0;
    }
    node_status_get(gauges->controller.edge, &gauges->status);
    if (gauges->status.meta.leader != 0) {
        load_report_send(gauges, gauges->status.meta.leader, &w);
    }
    buf_done(&body);
    return held;
}

static void on_remind(struct loop_timer *timer)
{
    round_start(CONTAINER_OF(timer, struct load_report, remind));
}

static void round_back(struct load_report_tour *tour)
{
    struct load_report *gauges = tour->gauges;
    struct loop *loop = gauges->controller.loop;
    bool held = send_gathered(gauges);
    samples_free(&gauges->gathered);
    gauges->in_round = false;
    if (gauges->closing) {
        return;
    }
    if (gauges->round_due) {
        round_start(gauges);
    } else if (held) {
        loop_timer_after(loop, &gauges->remind, REMIND_EVERY, on_remind);
    }
}

static void round_start(struct load_report *gauges)
{
    clk_ns now = loop_now(gauges->controller.loop);
    gauges->round_due = gauges->in_round;
    if (gauges->in_round) {
        return;
    }
    loop_timer_cancel(gauges->controller.loop, &gauges->remind);
    gauges->in_round = true;
    gauges->round_span = now - gauges->round_began;
    gauges->round_began = now;
    gauges->gathered = gauges->measured;
    gauges->measured = (struct map){0};
    gauges->round = (struct load_report_tour){.visit = round_visit, .back = round_back};
    load_report_tour_start(gauges, &gauges->round);
}

static void on_hurry(void *self)
{
    round_start(self);
}

void load_report_hurry(struct load_report *gauges)
{
    /* the queue of posted calls has no limit, and edge threads call this rarely */
    NODE_EDGE_MUST_POST(gauges->controller.edge, on_hurry, gauges);
}

/* ---- the one-second timer -------------------------------------------------------------------- */

static enum err stop_at_deployment(void *context, const struct fleet_row *row)
{
    (void)context;
    (void)row;
    return ERR_EXISTS;
}

static enum err find_no_deployment(void *context, struct table_txn *txn)
{
    return fleet_each_row(txn, FLEET_DEPLOYMENT, (struct bytes){NULL, 0}, stop_at_deployment,
                          context);
}

static void on_gauges_tick(struct loop_timer *timer)
{
    struct load_report *gauges = CONTAINER_OF(timer, struct load_report, tick);
    struct loop *loop = gauges->controller.loop;
    if (node_peek(gauges->controller.edge, 0, find_no_deployment, NULL) == ERR_OK) {
        return;
    }
    loop_timer_after(loop, timer, LOAD_REPORT_EVERY, on_gauges_tick);
    if (gauges->measure != NULL) {
        gauges->measure(gauges->measure_self);
    }
    round_start(gauges);
}

void load_report_report_rouse(struct load_report *gauges)
{
    struct loop *loop = gauges->controller.loop;
    if (!loop_timer_is_set(&gauges->tick)) {
        gauges->round_began = loop_now(loop);
        loop_timer_set(loop, &gauges->tick, loop_now(loop), on_gauges_tick);
    }
}

void load_report_report_close(struct load_report *gauges)
{
    loop_timer_cancel(gauges->controller.loop, &gauges->tick);
    loop_timer_cancel(gauges->controller.loop, &gauges->remind);
    samples_free(&gauges->measured);
}

void load_report_set_meter(struct load_report *gauges, void (*measure)(void *self), void *self)
{
    gauges->measure = measure;
    gauges->measure_self = self;
}

void load_report_add_cpu(struct load_report *gauges, struct bytes service, uint32_t release,
                         clk_ns used, clk_ns span)
{
    struct counts_load *load = &counts_in(gauges, &gauges->measured, service, release)->load;
    load->cpu_us += used / CLK_US(1);
    load->measured_us += span / CLK_US(1);
    load->instances++;
}

/* ---- the leader ------------------------------------------------------------------------------ */

void load_report_report_hear(struct load_report *gauges, raft_node_id from, struct reader *r)
{
    struct load_report_listener *listener = gauges->listener;
    clk_ns span = CLK_US(read_varint(r));
    if (listener == NULL || !reader_ok(r) || !node_is_leader(gauges->controller.node)) {
        return;
    }
    while (reader_left(r) > 0) {
        struct counts counts;
        struct bytes service = read_blob(r, MANIFEST_NAME_MAX);
        uint32_t release = (uint32_t)read_varint(r);
        if (!counts_read(r, &counts)) {
            return;
        }
        listener->counted(listener, from, service, release, &counts);
        if (counts.load.held > 0) {
            listener->wanted(listener, service);
        }
    }
    gauges->heard_until[from] = loop_now(gauges->controller.loop) + HEARD_FOR;
    listener->reported(listener, from, span);
}

void load_report_listen(struct load_report *gauges, struct load_report_listener *listener)
{
    gauges->listener = listener;
}

bool load_report_is_current(const struct load_report *gauges, raft_node_id node)
{
    return node <= NODE_ID_MAX && loop_now(gauges->controller.loop) < gauges->heard_until[node];
}
