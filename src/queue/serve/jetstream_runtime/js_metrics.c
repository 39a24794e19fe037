/* Registers JetStream's counters, and refreshes and prints the gauges of streams and consumers. */
#include "jetstream_runtime/js_metrics.h"

#include "consumer/consumer.h"
#include "jetstream_runtime/js_home.h"
#include "level/level.h"
#include "log/log.h"
#include "mem/mem.h"
#include "problem/problem_list.h"
#include "text/text.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

enum {
    GAUGED_STREAMS_MAX = 256, /* most streams with gauges per edge thread */
    GAUGED_CONSUMERS_MAX = 1024,
    /* limit on the output for all consumers of a node; a scrape fails as a whole above 4 MiB */
    CONSUMERS_OUTPUT_MAX = 2 * 1024 * 1024,
    CONSUMER_METRICS = 5,
    LAG_PROBLEM_S = 300,
    SAMPLE_OVERHEAD = 64,          /* bytes of a line of output apart from its labels */
    EXAMINED_CONSUMERS_MAX = 8192, /* per group and refresh, including ephemeral consumers */
    CONSUMER_LABELS_MAX = 2 * (STREAM_NAME_MAX + CONSUMER_NAME_MAX) + 32
};

#define COUNT_AT(field) offsetof(struct js_counters, field)

static const struct {
    enum metric_id id;
    size_t offset;
} QUEUE_COUNTERS[] = {
    {METRIC_QUEUE_PUBLISHED, COUNT_AT(published)},
    {METRIC_QUEUE_PUBLISHED_BYTES, COUNT_AT(published_bytes)},
    {METRIC_QUEUE_REFUSED, COUNT_AT(refused)},
    {METRIC_QUEUE_UNKNOWN, COUNT_AT(unknown)},
    {METRIC_QUEUE_ENTRIES, COUNT_AT(entries)},
    {METRIC_QUEUE_HELD, COUNT_AT(held)},
    {METRIC_QUEUE_DELIVERED, COUNT_AT(delivered)},
    {METRIC_QUEUE_REDELIVERED, COUNT_AT(redelivered)},
    {METRIC_QUEUE_ACKED, COUNT_AT(acked)},
    {METRIC_QUEUE_DEAD, COUNT_AT(dead_letters)},
    {METRIC_QUEUE_API, COUNT_AT(api_requests)},
    {METRIC_QUEUE_API_ERRORS, COUNT_AT(api_errors)},
    {METRIC_QUEUE_MEMORY, COUNT_AT(memory)},
};

enum {
    QUEUE_COUNTER_COUNT = COUNT_OF(QUEUE_COUNTERS)
};

struct stream_gauge_values {
    raft_group_id group;
    uint64_t messages;
    uint64_t bytes;
    uint64_t last;
    uint64_t first_ns;
    char label[2 * STREAM_NAME_MAX + 16];
};

struct consumer_gauge_values {
    bool is_counted; /* false while a new gauge is being computed */
    uint64_t pending;
    uint64_t ack_pending;
    uint64_t redelivered;
    uint64_t deliveries;
    uint64_t oldest_ns; /* date of the oldest unfinished message; 0 if there is none */
};

/* Only the edge thread changes a gauge. It takes the lock to change `numbers` or the map. */
struct consumer_gauge {
    struct map_node by_labels;
    raft_group_id group;
    uint64_t refresh; /* the last refresh that found the consumer */
    uint64_t stream;
    struct consumer_num_pending_cache tally;
    struct consumer_gauge_values numbers;
    char labels[];
};

struct js_thread_gauges {
    pthread_mutex_t lock;
    size_t count;
    struct stream_gauge_values *streams[GAUGED_STREAMS_MAX];
    struct map consumers;
    struct js_dead_letter_watch *dead_letters;
    atomic_size_t *consumers_output; /* shared by all edges */
    uint64_t refreshes;
    char label[16];
    struct metric_entry counters[QUEUE_COUNTER_COUNT];
};

struct js_metrics {
    struct metrics_source source;
    atomic_size_t consumers_output; /* counts toward CONSUMERS_OUTPUT_MAX */
    uint32_t count;
    struct js_thread_gauges gauges[];
};

/* ---- refreshing gauges ----------------------------------------------------------------------- */

/* Writes `prefix`, then `name` as a quoted label value and a zero byte. Returns the address of that
 * byte. Names contain no newline. Invalid UTF-8 becomes "?", because it would make the whole
 * metrics page invalid. */
static char *write_label(char *dest, const char *prefix, struct bytes name)
{
    uint8_t *at = (uint8_t *)dest;
    (void)js_append_bytes(&at, bytes_of_str(prefix));
    (void)js_append_bytes(&at, BYTES_LITERAL("\""));
    while (name.len > 0) {
        size_t len = text_letter_len(name);
        (void)js_append_bytes(&at, bytes_of("\\", name.data[0] == '"' || name.data[0] == '\\'));
        (void)js_append_bytes(&at, len > 0 ? bytes_of(name.data, len) : BYTES_LITERAL("?"));
        name = bytes_from(name, len > 0 ? len : 1);
    }
    (void)js_append_bytes(&at, bytes_of("\"", 2));
    return (char *)at - 1;
}

/* Returns a gauge for a stream with this many messages. If all gauges are in use, reuses the gauge
 * of the smallest stream, or returns NULL if none has fewer messages. */
static struct stream_gauge_values *claim_stream_gauge(struct js_thread_gauges *gauges,
                                                      uint64_t messages)
{
    if (gauges->count < GAUGED_STREAMS_MAX) {
        gauges->streams[gauges->count] = mem_alloc(sizeof(struct stream_gauge_values));
        return gauges->streams[gauges->count++];
    }
    struct stream_gauge_values *least = gauges->streams[0];
    for (size_t i = 1; messages > 0 && i < gauges->count; i++) {
        least = gauges->streams[i]->messages < least->messages ? gauges->streams[i] : least;
    }
    return least->messages < messages ? least : NULL;
}

/* Logs excess message IDs, for all streams in one pass and then not for an hour. */
static void log_excess_dedup_message_ids(struct js_group_owner_state *home,
                                         const struct js_cached_stream *stream)
{
    const clk_ns now = loop_now(home->edge->loop);
    const clk_ns last = home->maintenance.ids_logged_at;
    if (last == 0 || last == now || now - last >= CLK_S(3600)) {
        home->maintenance.ids_logged_at = now;
        log_event(LOG_QUEUE_LIMIT_REACHED, "stream=%.*s limit=%d detail=%s",
                  BYTES_PRINT(stream->name), STREAM_MSG_IDS,
                  "message IDs within duplicate_window; older duplicates may be stored again");
    }
}

static enum err update_stream_gauge(void *context, const struct stream *state)
{
    struct js_group_owner_state *home = context;
    const struct js_cached_stream *stream = js_stream_by_id(home->edge, state->id);
    if (stream != NULL && state->has_excess_ids) {
        log_excess_dedup_message_ids(home, stream);
    }
    struct stream_gauge_values *gauge =
        stream != NULL ? claim_stream_gauge(home->edge->gauges, state->messages) : NULL;
    if (gauge != NULL) {
        gauge->group = home->group;
        gauge->messages = state->messages;
        gauge->bytes = state->bytes;
        gauge->last = state->last;
        gauge->first_ns = js_group_time_to_wall_ns(home, state->first_ns);
        (void)write_label(gauge->label, "stream=", stream->name);
    }
    return ERR_OK;
}

void js_stream_gauges_refresh(struct js_group_owner_state *home, struct table_txn *txn)
{
    struct js_thread_gauges *gauges = home->edge->gauges;
    (void)pthread_mutex_lock(&gauges->lock);
    for (size_t i = gauges->count; i-- > 0;) {
        if (gauges->streams[i]->group == home->group) {
            mem_free(gauges->streams[i]);
            gauges->streams[i] = gauges->streams[--gauges->count];
        }
    }
    if (txn != NULL && stream_each(txn, update_stream_gauge, home) != ERR_OK) {
        home->maintenance.has_stale_gauges = true;
    }
    (void)pthread_mutex_unlock(&gauges->lock);
    if (!js_dead_letter_watch_refresh(gauges->dead_letters, home, txn)) {
        home->maintenance.has_stale_gauges = true;
    }
}

/* ---- refreshing the gauges of consumers ------------------------------------------------------ */

struct consumer_gauge_refresh {
    struct js_group_owner_state *home;
    struct table_txn *txn;
    const struct js_cached_stream *stream;
    uint32_t examined;
    uint32_t extra_steps; /* for consumer_estimate_pending */
    bool is_unfinished;   /* some count needs another refresh */
};

static bool gauge_has_labels(const struct map_node *node, const void *labels)
{
    return strcmp(CONTAINER_OF_CONST(node, struct consumer_gauge, by_labels)->labels, labels) == 0;
}

static size_t consumer_metrics_text_size(const char *labels)
{
    return CONSUMER_METRICS * (strlen(labels) + SAMPLE_OVERHEAD);
}

/* Finds or adds the consumer's gauge. Returns NULL if there is no capacity for another. */
static struct consumer_gauge *
find_or_add_consumer_gauge(const struct consumer_gauge_refresh *refresh, struct bytes name)
{
    struct js_thread_gauges *gauges = refresh->home->edge->gauges;
    char labels[CONSUMER_LABELS_MAX];
    char *end =
        write_label(write_label(labels, "stream=", refresh->stream->name), ",consumer=", name);
    const size_t len = (size_t)(end - labels);
    const uint64_t hash = hash_bytes(refresh->home->edge->seed, bytes_of(labels, len));
    struct map_node *node = map_find(&gauges->consumers, hash, gauge_has_labels, labels);
    if (node != NULL || gauges->consumers.count == GAUGED_CONSUMERS_MAX) {
        return node != NULL ? CONTAINER_OF(node, struct consumer_gauge, by_labels) : NULL;
    }
    const size_t output = consumer_metrics_text_size(labels);
    if (atomic_fetch_add(gauges->consumers_output, output) + output > CONSUMERS_OUTPUT_MAX) {
        atomic_fetch_sub(gauges->consumers_output, output);
        return NULL;
    }
    struct consumer_gauge *gauge = mem_alloc(sizeof(*gauge) + len + 1);
    memcpy(gauge->labels, labels, len);
    (void)pthread_mutex_lock(&gauges->lock);
    map_insert(&gauges->consumers, &gauge->by_labels, hash);
    (void)pthread_mutex_unlock(&gauges->lock);
    return gauge;
}

/* Computes the same numbers as the consumer's info in the JetStream API. */
static enum err compute_consumer_gauges(struct consumer_gauge_refresh *refresh,
                                        const struct consumer *consumer,
                                        struct consumer_num_pending_cache *tally,
                                        struct consumer_gauge_values *ret_numbers)
{
    struct consumer_ack_pending_status status = {.first = 0};
    uint64_t undelivered = 0;
    uint64_t oldest_ns = 0;
    if (consumer->config.acks != CONSUMER_ACKS_NONE) {
        TRY(consumer_get_status(refresh->txn, consumer, 0, &status));
    }
    TRY(consumer_estimate_pending(refresh->txn, consumer, tally, &refresh->extra_steps,
                                  &undelivered));
    refresh->is_unfinished |= tally->is_partial || tally->is_stale;
    if (undelivered + status.first > 0) {
        const uint64_t after = status.first > 0 ? status.first - 1 : consumer->delivered.seq;
        const enum err err = consumer_next_msg_time(refresh->txn, consumer, after, &oldest_ns);
        if (err != ERR_OK && err != ERR_NOT_FOUND && err != ERR_INCOMPLETE) {
            return err;
        }
    }
    *ret_numbers = (struct consumer_gauge_values){
        .is_counted = true,
        .pending = undelivered + status.held,
        .ack_pending = status.ack_pending,
        .redelivered = status.redelivered,
        .deliveries = consumer->delivered.consumer_seq,
        .oldest_ns = js_group_time_to_wall_ns(refresh->home, oldest_ns)};
    return ERR_OK;
}

/* A consumer that cannot be read loses its gauge, and the refresh continues. */
static enum err refresh_consumer_gauge(void *context, struct bytes name)
{
    struct consumer_gauge_refresh *refresh = context;
    struct js_thread_gauges *gauges = refresh->home->edge->gauges;
    struct consumer consumer;
    struct consumer_gauge_values numbers;
    if (++refresh->examined > EXAMINED_CONSUMERS_MAX) {
        return ERR_FULL;
    }
    const bool is_durable =
        consumer_get(refresh->txn, refresh->stream->id, name, &consumer) == ERR_OK &&
        consumer.config.is_durable;
    struct consumer_gauge *gauge = is_durable ? find_or_add_consumer_gauge(refresh, name) : NULL;
    if (gauge == NULL) {
        return ERR_OK;
    }
    gauge->group = refresh->home->group;
    if (gauge->stream != consumer.stream) {
        gauge->stream = consumer.stream;
        gauge->tally = (struct consumer_num_pending_cache){.id = 0};
    }
    if (compute_consumer_gauges(refresh, &consumer, &gauge->tally, &numbers) == ERR_OK) {
        gauge->refresh = gauges->refreshes;
        (void)pthread_mutex_lock(&gauges->lock);
        gauge->numbers = numbers;
        (void)pthread_mutex_unlock(&gauges->lock);
    }
    return ERR_OK;
}

static enum err refresh_consumer_gauges_of_stream(void *context, const struct stream *state)
{
    struct consumer_gauge_refresh *refresh = context;
    refresh->stream = js_stream_by_id(refresh->home->edge, state->id);
    return refresh->stream != NULL
               ? consumer_each(refresh->txn, state->id, refresh_consumer_gauge, refresh)
               : ERR_OK;
}

void js_consumer_gauges_refresh(struct js_group_owner_state *home, struct table_txn *txn)
{
    struct js_thread_gauges *gauges = home->edge->gauges;
    struct consumer_gauge_refresh refresh = {.home = home, .txn = txn};
    gauges->refreshes++;
    const enum err err =
        txn != NULL ? stream_each(txn, refresh_consumer_gauges_of_stream, &refresh) : ERR_OK;
    home->maintenance.has_stale_consumer_gauges =
        refresh.is_unfinished || (err != ERR_OK && err != ERR_FULL);
    (void)pthread_mutex_lock(&gauges->lock);
    for (struct map_node *node = map_next(&gauges->consumers, NULL); node != NULL;) {
        struct consumer_gauge *gauge = CONTAINER_OF(node, struct consumer_gauge, by_labels);
        node = map_next(&gauges->consumers, node);
        if (gauge->group == home->group && gauge->refresh != gauges->refreshes) {
            map_remove(&gauges->consumers, &gauge->by_labels);
            atomic_fetch_sub(gauges->consumers_output, consumer_metrics_text_size(gauge->labels));
            mem_free(gauge);
        }
    }
    (void)pthread_mutex_unlock(&gauges->lock);
}

/* ---- printing -------------------------------------------------------------------------------- */

static uint64_t seconds_since(uint64_t date_ns)
{
    const clk_ms then_ms = date_ns / CLK_MS(1);
    const clk_ms now_ms = loop_wall_clock();
    return then_ms > 0 && now_ms > then_ms ? (now_ms - then_ms) / 1000 : 0;
}

static uint64_t stream_gauge_value(const struct stream_gauge_values *gauge, enum metric_id id)
{
    if (id == METRIC_QUEUE_OLDEST) {
        return gauge->messages > 0 ? seconds_since(gauge->first_ns) : 0;
    }
    if (id == METRIC_QUEUE_LAST) {
        return gauge->last;
    }
    return id == METRIC_QUEUE_BYTES ? gauge->bytes : gauge->messages;
}

static uint64_t consumer_gauge_value(const struct consumer_gauge_values *numbers, enum metric_id id)
{
    return id == METRIC_CONSUMER_PENDING       ? numbers->pending
           : id == METRIC_CONSUMER_ACK_PENDING ? numbers->ack_pending
           : id == METRIC_CONSUMER_REDELIVERED ? numbers->redelivered
           : id == METRIC_CONSUMER_DELIVERIES  ? numbers->deliveries
                                               : seconds_since(numbers->oldest_ns);
}

/* The output of one metric. Its head is printed before its first sample. */
struct gauge_text_printer {
    enum metric_id id;
    struct buf *to;
    bool has_head;
};

static enum err print_sample(struct gauge_text_printer *output, const char *labels, uint64_t value)
{
    const struct metric_entry entry = metric_of(output->id);
    if (!output->has_head) {
        TRY(metrics_print_head(&entry, output->to));
    }
    output->has_head = true;
    return buf_printf(output->to, "%s{%s} %llu\n", entry.name, labels, (unsigned long long)value);
}

static enum err print_stream_gauges(const struct js_thread_gauges *gauges,
                                    struct gauge_text_printer *output)
{
    for (size_t i = 0; i < gauges->count; i++) {
        const struct stream_gauge_values *gauge = gauges->streams[i];
        TRY(print_sample(output, gauge->label, stream_gauge_value(gauge, output->id)));
    }
    return ERR_OK;
}

static enum err print_consumer_gauges(const struct js_thread_gauges *gauges,
                                      struct gauge_text_printer *output)
{
    MAP_FOREACH (node, &gauges->consumers) {
        const struct consumer_gauge *gauge = CONTAINER_OF(node, struct consumer_gauge, by_labels);
        if (gauge->numbers.is_counted) {
            TRY(print_sample(output, gauge->labels,
                             consumer_gauge_value(&gauge->numbers, output->id)));
        }
    }
    return ERR_OK;
}

static enum err print_gauges(struct metrics_source *source, struct buf *to)
{
    static const struct {
        enum metric_id id;
        enum err (*print)(const struct js_thread_gauges *gauges, struct gauge_text_printer *output);
    } GAUGES[] = {
        {METRIC_QUEUE_MESSAGES, print_stream_gauges},
        {METRIC_QUEUE_BYTES, print_stream_gauges},
        {METRIC_QUEUE_OLDEST, print_stream_gauges},
        {METRIC_QUEUE_LAST, print_stream_gauges},
        {METRIC_CONSUMER_PENDING, print_consumer_gauges},
        {METRIC_CONSUMER_ACK_PENDING, print_consumer_gauges},
        {METRIC_CONSUMER_REDELIVERED, print_consumer_gauges},
        {METRIC_CONSUMER_DELIVERIES, print_consumer_gauges},
        {METRIC_CONSUMER_LAG, print_consumer_gauges},
    };

    struct js_metrics *metrics = CONTAINER_OF(source, struct js_metrics, source);
    for (size_t i = 0; i < COUNT_OF(GAUGES); i++) {
        struct gauge_text_printer output = {.id = GAUGES[i].id, .to = to};
        for (uint32_t edge = 0; edge < metrics->count; edge++) {
            struct js_thread_gauges *gauges = &metrics->gauges[edge];
            (void)pthread_mutex_lock(&gauges->lock);
            const enum err err = GAUGES[i].print(gauges, &output);
            (void)pthread_mutex_unlock(&gauges->lock);
            TRY(err);
        }
    }
    return ERR_OK;
}

void js_out_api_stats(struct json_out *out, const struct js_thread_state *edge)
{
    const struct js_thread_state *first = edge - edge->self.edge;
    uint64_t total = 0;
    uint64_t errors = 0;
    for (uint32_t i = 0; i < node_edge_count(edge->node); i++) {
        total += metric_get(&first[i].counts.api_requests);
        errors += metric_get(&first[i].counts.api_errors);
    }
    json_out_field_object(out, "api");
    if (node_level(edge->node) >= LEVEL_THIRD) {
        /* Clients create a bucket with delete markers only at this API level (NATS ADR-48). */
        json_out_field_u64(out, "level", 1);
    }
    json_out_field_u64(out, "total", total);
    json_out_field_u64(out, "errors", errors);
    json_out_object_end(out);
}

/* ---- problems -------------------------------------------------------------------------------- */

/* Reads the next value that write_label has written at or after `*at` into `dest`, which must be as
 * large as the labels. */
static struct bytes read_label(const char **at, char *dest)
{
    size_t len = 0;
    const char *next = strchr(*at, '"') + 1;
    for (; *next != '"'; next++) {
        next += *next == '\\' ? 1 : 0;
        dest[len++] = *next;
    }
    *at = next + 1;
    return bytes_of(dest, len);
}

static void report_consumer_lag_problem(const struct consumer_gauge *gauge,
                                        struct problem_list *found)
{
    const struct consumer_gauge_values *numbers = &gauge->numbers;
    const uint64_t lag_s = seconds_since(numbers->oldest_ns);
    if (!numbers->is_counted || lag_s <= LAG_PROBLEM_S) {
        return;
    }
    char names[CONSUMER_LABELS_MAX];
    const char *at = gauge->labels;
    const struct bytes stream = read_label(&at, names);
    problem_add(
        found, &(struct problem){
                   .code = PROBLEM_CONSUMER_LAG,
                   .subject = stream,
                   .part = read_label(&at, names + stream.len),
                   .params = {PROBLEM_NUMBER("lag_ms", lag_s * 1000),
                              PROBLEM_NUMBER("pending", numbers->pending + numbers->ack_pending)}});
}

void js_metrics_find_problems(struct js_metrics *metrics, struct problem_list *found)
{
    for (uint32_t edge = 0; edge < metrics->count; edge++) {
        struct js_thread_gauges *gauges = &metrics->gauges[edge];
        js_dead_letter_watch_find_problems(gauges->dead_letters, found);
        (void)pthread_mutex_lock(&gauges->lock);
        MAP_FOREACH (node, &gauges->consumers) {
            report_consumer_lag_problem(CONTAINER_OF(node, struct consumer_gauge, by_labels),
                                        found);
        }
        (void)pthread_mutex_unlock(&gauges->lock);
    }
}

/* ---- creating and freeing -------------------------------------------------------------------- */

struct js_metrics *js_metrics_new(struct js_thread_state *edges, uint32_t count,
                                  struct metrics_set *set)
{
    struct js_metrics *metrics =
        mem_alloc(sizeof(*metrics) + count * sizeof(struct js_thread_gauges));
    metrics->count = count;
    for (uint32_t edge = 0; edge < count; edge++) {
        struct js_thread_gauges *gauges = &metrics->gauges[edge];
        edges[edge].gauges = gauges;
        gauges->consumers_output = &metrics->consumers_output;
        gauges->dead_letters = js_dead_letter_watch_new();
        (void)pthread_mutex_init(&gauges->lock, NULL);
        (void)snprintf(gauges->label, sizeof(gauges->label), "edge=\"%u\"", (uint8_t)edge);
        for (size_t i = 0; i < QUEUE_COUNTER_COUNT; i++) {
            gauges->counters[i] = metric_of(QUEUE_COUNTERS[i].id);
            gauges->counters[i].labels = gauges->label;
            gauges->counters[i].metric = (char *)&edges[edge].counts + QUEUE_COUNTERS[i].offset;
            metrics_add(set, &gauges->counters[i]);
        }
    }
    metrics->source.print = print_gauges;
    metrics_add_source(set, &metrics->source);
    return metrics;
}

void js_metrics_free(struct js_metrics *metrics)
{
    for (uint32_t edge = 0; edge < metrics->count; edge++) {
        CHECK(metrics->gauges[edge].count == 0 && metrics->gauges[edge].consumers.count == 0);
        map_done(&metrics->gauges[edge].consumers);
        js_dead_letter_watch_free(metrics->gauges[edge].dead_letters);
        (void)pthread_mutex_destroy(&metrics->gauges[edge].lock);
    }
    mem_free(metrics);
}
