/* Enforces the limits on the size of all streams together (max_file_store and max_memory_store).
 *
 * Each edge that stores messages measures the streams with a survey. Only a measurement rejects a
 * publish, never an estimate, because retention may have removed what the edge has stored. The
 * bytes stored since the last survey only decide when the next survey starts. An edge stops
 * measuring while it stores nothing and no limit is exceeded. */
#include "jetstream_runtime/js_edge.h"
#include "jetstream_runtime/js_survey.h"
#include "mem/mem.h"

#define MEASURE_EVERY   CLK_MS(100)
#define REST_PER_STREAM CLK_US(20) /* bounds the share of time that surveys take */

enum {
    MESSAGE_OVERHEAD = 34 /* most bytes that a stream counts for a message besides its content */
};

struct js_usage {
    struct js_survey survey;
    bool is_measuring;
    struct js_store_bytes used;
    uint64_t added; /* bytes stored through this edge since the last survey began */
    clk_ns rest_until;
    struct loop_timer timer;
};

static bool exceeds(uint64_t used, uint64_t max)
{
    return max != 0 && used > max;
}

/* True if `added` more bytes would exceed a limit that `used` does not exceed yet. */
static bool crosses(uint64_t used, uint64_t added, uint64_t max)
{
    return !exceeds(used, max) && exceeds(used + added, max);
}

static void measure_usage(struct loop_timer *timer);

static void plan_measurement(struct js_usage *usage)
{
    struct js_edge *edge = usage->survey.edge;
    const struct js_store_bytes *max = &edge->store_max;
    const struct js_store_bytes *used = &usage->used;
    if (usage->is_measuring || edge->closing) {
        return;
    }
    if (crosses(used->storage, usage->added, max->storage) ||
        crosses(used->memory, usage->added, max->memory)) {
        loop_timer_set(edge->loop, &usage->timer, usage->rest_until, measure_usage);
    } else if (!loop_timer_is_set(&usage->timer) &&
               (usage->added > 0 || exceeds(used->storage, max->storage) ||
                exceeds(used->memory, max->memory))) {
        loop_timer_set(edge->loop, &usage->timer, usage->rest_until + MEASURE_EVERY, measure_usage);
    }
}

static void on_usage_measured(struct js_survey *survey)
{
    struct js_usage *usage = CONTAINER_OF(survey, struct js_usage, survey);
    const struct js_totals totals = js_survey_totals(survey);
    usage->is_measuring = false;
    usage->used = (struct js_store_bytes){.storage = totals.storage, .memory = totals.memory};
    usage->rest_until = loop_now(survey->edge->loop) + survey->count * REST_PER_STREAM;
    plan_measurement(usage);
}

static void measure_usage(struct loop_timer *timer)
{
    struct js_usage *usage = CONTAINER_OF(timer, struct js_usage, timer);
    js_survey_all(&usage->survey);
    usage->is_measuring = true;
    usage->added = 0;
    if (!js_survey_start(&usage->survey)) {
        usage->is_measuring = false;
        loop_timer_after(usage->survey.edge->loop, timer, MEASURE_EVERY, measure_usage);
    }
}

void js_usage_open(struct js_edge *edge)
{
    edge->usage = mem_alloc(sizeof(*edge->usage));
    edge->usage->survey.edge = edge;
    edge->usage->survey.done = on_usage_measured;
}

void js_usage_close(struct js_edge *edge)
{
    loop_timer_cancel(edge->loop, &edge->usage->timer);
    mem_free(edge->usage);
    edge->usage = NULL;
}

void js_usage_add(struct js_edge *edge, uint64_t size)
{
    if (edge->store_max.storage != 0 || edge->store_max.memory != 0) {
        edge->usage->added += size + MESSAGE_OVERHEAD;
        plan_measurement(edge->usage);
    }
}

static uint64_t bytes_for(struct js_store_bytes bytes, const struct stream_config *config)
{
    return config->in_memory ? bytes.memory : bytes.storage;
}

bool js_usage_is_exceeded(const struct js_stream *stream)
{
    const struct js_edge *edge = stream->place->edge;
    return exceeds(bytes_for(edge->usage->used, &stream->config),
                   bytes_for(edge->store_max, &stream->config));
}

/* ---- reservations ---------------------------------------------------------------------------- */

/* Adds two sizes. The sum stays within the signed integers that clients parse. */
static uint64_t add_sizes(uint64_t a, uint64_t b)
{
    return a < INT64_MAX && b < INT64_MAX - a ? a + b : INT64_MAX;
}

struct js_store_bytes js_usage_reserved(const struct js_edge *edge)
{
    struct js_store_bytes reserved = {.storage = 0};
    MAP_FOREACH (node, &edge->directory.by_id) {
        const struct js_stream *stream = CONTAINER_OF(node, struct js_stream, by_id);
        uint64_t *sum = stream->config.in_memory ? &reserved.memory : &reserved.storage;
        *sum = add_sizes(*sum, stream->deleting ? 0 : stream->config.max_bytes);
    }
    return reserved;
}

bool js_usage_can_reserve(struct js_edge *edge, const struct stream_config *config)
{
    const struct js_stream *old = js_stream_named(edge, config->name);
    const uint64_t held = old != NULL ? old->config.max_bytes : 0;
    const uint64_t max = bytes_for(edge->store_max, config);
    return max == 0 || config->max_bytes <= held ||
           add_sizes(bytes_for(js_usage_reserved(edge), config), config->max_bytes - held) <= max;
}
