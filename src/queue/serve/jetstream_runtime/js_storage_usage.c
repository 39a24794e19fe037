/* Enforces the limits on the size of all streams together (max_file_store and max_memory_store).
 *
 * Each edge that stores messages measures the streams with a state query. Only a measurement
 * rejects a publish, never an estimate, because retention may have removed what the edge has
 * stored. An edge that has proposed its share of the free space instead pauses its publishers until
 * its next measurement. An edge stops measuring while it stores nothing and no limit is
 * exceeded. */
#include "jetstream_runtime/js_edge.h"
#include "jetstream_runtime/js_state_query.h"
#include "mem/mem.h"

#include <stdlib.h>

#define MEASURE_EVERY   CLK_MS(100)
#define REST_PER_STREAM CLK_US(20) /* bounds the share of time that queries take */

enum {
    MESSAGE_OVERHEAD = 34 /* most bytes that a stream counts for a message besides its content */
};

/* The bytes of one storage type. */
struct storage_type_usage {
    uint64_t max;  /* 0 for no limit */
    uint64_t used; /* as last measured */
    /* This edge's messages that `used` may not include. They pass through these stages in order. */
    uint64_t in_flight;
    uint64_t added;
    uint64_t in_query; /* added before the running query began */
};

struct stream_size {
    uint64_t id;
    uint64_t bytes;
};

/* An edge thread's measurement of the space that all streams use. */
struct js_storage_usage {
    struct js_stream_states_query query;
    bool is_measuring;
    struct storage_type_usage stores[2]; /* indexed by stream_config.in_memory */
    struct stream_size *sizes;           /* the last known size of each stream of the last query */
    size_t size_count;
    struct broker_paused_publishers gate; /* publishers that wait for the next measurement */
    clk_ns rest_until;
    struct loop_timer timer;
};

static bool is_over_limit(const struct storage_type_usage *store)
{
    return store->max != 0 && store->used > store->max;
}

/* True if the edge's unmeasured messages exceed its share of the free space. Other nodes are
 * assumed to have as many edges as this node. */
static bool exceeds_share_of_free_space(const struct js_thread_state *edge,
                                        const struct storage_type_usage *store)
{
    uint64_t edges = max_u64(edge->directory.members, 1) * node_edge_count(edge->node);
    return store->max != 0 && !is_over_limit(store) &&
           store->in_flight + store->added + store->in_query > (store->max - store->used) / edges;
}

/* ---- measuring ------------------------------------------------------------------------------- */

static void measure_usage(struct loop_timer *timer);

static void schedule_measurement(struct js_storage_usage *usage)
{
    struct js_thread_state *edge = usage->query.edge;
    bool is_urgent = false;
    bool is_due = false;
    if (usage->is_measuring || edge->closing) {
        return;
    }
    for (size_t i = 0; i < COUNT_OF(usage->stores); i++) {
        const struct storage_type_usage *store = &usage->stores[i];
        is_urgent = is_urgent || (store->added > 0 && exceeds_share_of_free_space(edge, store));
        is_due = is_due || store->added > 0 || is_over_limit(store);
    }
    if (is_urgent) {
        loop_timer_set(edge->loop, &usage->timer, usage->rest_until, measure_usage);
    } else if (is_due && !loop_timer_is_set(&usage->timer)) {
        loop_timer_set(edge->loop, &usage->timer, usage->rest_until + MEASURE_EVERY, measure_usage);
    }
}

static int compare_sizes_by_id(const void *a, const void *b)
{
    uint64_t left = ((const struct stream_size *)a)->id;
    uint64_t right = ((const struct stream_size *)b)->id;
    return (left > right) - (left < right);
}

/* Gives each stream whose group did not respond its last known size, and remembers all sizes. */
static void fill_in_last_known_sizes(struct js_storage_usage *usage)
{
    struct js_stream_states_query *query = &usage->query;
    struct stream_size *sizes = mem_alloc_array(query->count, sizeof(*sizes));
    bool is_sorted = false;
    for (size_t i = 0; i < query->count; i++) {
        struct js_stream_stats *state = &query->states[i];
        sizes[i].id = state->id;
        if (js_stream_by_id(query->edge, state->id) == NULL) {
            state->bytes = 0; /* deleted during the query */
        } else if (!state->is_known && usage->size_count > 0) {
            if (!is_sorted) {
                qsort(usage->sizes, usage->size_count, sizeof(*sizes), compare_sizes_by_id);
                is_sorted = true;
            }
            const struct stream_size *last = bsearch(&sizes[i], usage->sizes, usage->size_count,
                                                     sizeof(*sizes), compare_sizes_by_id);
            state->bytes = last != NULL ? last->bytes : 0;
        }
        sizes[i].bytes = state->bytes;
    }
    mem_free(usage->sizes);
    usage->sizes = sizes;
    usage->size_count = query->count;
}

static void on_usage_measured(struct js_stream_states_query *query)
{
    struct js_storage_usage *usage = CONTAINER_OF(query, struct js_storage_usage, query);
    fill_in_last_known_sizes(usage);
    const struct js_stream_totals totals = js_state_query_totals(query);
    for (size_t i = 0; i < COUNT_OF(usage->stores); i++) {
        usage->stores[i].used = i == 0 ? totals.storage : totals.memory;
        usage->stores[i].in_query = 0;
    }
    usage->is_measuring = false;
    usage->rest_until = loop_now(query->edge->loop) + query->count * REST_PER_STREAM;
    broker_resume_publishers(query->edge->broker, &usage->gate);
    schedule_measurement(usage);
}

static void measure_usage(struct loop_timer *timer)
{
    struct js_storage_usage *usage = CONTAINER_OF(timer, struct js_storage_usage, timer);
    for (size_t i = 0; i < COUNT_OF(usage->stores); i++) {
        usage->stores[i].in_query += usage->stores[i].added;
        usage->stores[i].added = 0;
    }
    js_state_query_select_all_streams(&usage->query);
    usage->is_measuring = true;
    if (!js_state_query_start(&usage->query)) {
        usage->is_measuring = false;
        loop_timer_after(usage->query.edge->loop, timer, MEASURE_EVERY, measure_usage);
    }
}

void js_usage_open(struct js_thread_state *edge)
{
    edge->usage = mem_alloc(sizeof(*edge->usage));
    edge->usage->query.edge = edge;
    edge->usage->query.done = on_usage_measured;
    edge->usage->stores[0].max = edge->store_max.storage;
    edge->usage->stores[1].max = edge->store_max.memory;
}

void js_usage_close(struct js_thread_state *edge)
{
    broker_resume_publishers(edge->broker, &edge->usage->gate);
    loop_timer_cancel(edge->loop, &edge->usage->timer);
    mem_free(edge->usage->sizes);
    mem_free(edge->usage);
    edge->usage = NULL;
}

/* ---- storing messages ------------------------------------------------------------------------ */

void js_usage_add_in_flight_publish(struct js_thread_state *edge, bool in_memory, uint64_t size)
{
    struct storage_type_usage *store = &edge->usage->stores[in_memory];
    if (store->max != 0) {
        store->in_flight += size + MESSAGE_OVERHEAD;
    }
}

void js_usage_remove_in_flight_publish(struct js_thread_state *edge, bool in_memory, uint64_t size)
{
    struct storage_type_usage *store = &edge->usage->stores[in_memory];
    if (store->max != 0) {
        store->in_flight -= size + MESSAGE_OVERHEAD;
        store->added += size + MESSAGE_OVERHEAD;
        schedule_measurement(edge->usage);
    }
}

void js_usage_apply_backpressure(const struct js_cached_stream *stream)
{
    struct js_thread_state *edge = stream->group_state->edge;
    if (exceeds_share_of_free_space(edge, &edge->usage->stores[stream->config.in_memory])) {
        broker_pause_publisher_or_peer(edge->broker, &edge->usage->gate);
        schedule_measurement(edge->usage);
    }
}

bool js_usage_is_exceeded(const struct js_cached_stream *stream)
{
    return is_over_limit(&stream->group_state->edge->usage->stores[stream->config.in_memory]);
}

/* ---- reservations ---------------------------------------------------------------------------- */

static uint64_t bytes_for_storage_type(struct js_file_and_memory_bytes bytes,
                                       const struct stream_config *config)
{
    return config->in_memory ? bytes.memory : bytes.storage;
}

/* Adds two sizes. The sum stays within the signed integers that clients parse. */
static uint64_t add_sizes_saturating(uint64_t a, uint64_t b)
{
    return a < INT64_MAX && b < INT64_MAX - a ? a + b : INT64_MAX;
}

struct js_file_and_memory_bytes js_usage_reserved_bytes(const struct js_thread_state *edge)
{
    struct js_file_and_memory_bytes reserved = {.storage = 0};
    MAP_FOREACH (node, &edge->directory.by_id) {
        const struct js_cached_stream *stream = CONTAINER_OF(node, struct js_cached_stream, by_id);
        uint64_t *sum = stream->config.in_memory ? &reserved.memory : &reserved.storage;
        *sum = add_sizes_saturating(*sum, stream->deleting ? 0 : stream->config.max_bytes);
    }
    return reserved;
}

bool js_usage_can_reserve(struct js_thread_state *edge, const struct stream_config *config)
{
    const struct js_cached_stream *old = js_stream_by_name(edge, config->name);
    const uint64_t reserved = old != NULL ? old->config.max_bytes : 0;
    const uint64_t max = bytes_for_storage_type(edge->store_max, config);
    return max == 0 || config->max_bytes <= reserved ||
           add_sizes_saturating(bytes_for_storage_type(js_usage_reserved_bytes(edge), config),
                                config->max_bytes - reserved) <= max;
}
