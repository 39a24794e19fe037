/* Detects counters that several processes overwrite. See ingest_conflicts.h. */
#include "ingest/ingest_conflicts.h"

#include "lines/sample.h"
#include "lines/sample_source.h"
#include "lines/sender.h"
#include "mem/mem.h"
#include "mutex/mutex.h"

#include <math.h>
#include <stdio.h>

enum {
    WATCHED_COUNTERS = 16384,
    WATCHED_MS = 10 * 60 * 1000, /* after the first sample, and after each fall */
    RESETS_MAX = 2,
    NAME_SHOWN_MAX = 64
};

struct watched_counter {
    uint64_t key; /* a hash of the labels and the source */
    clk_ms until_ms;
    int64_t time; /* of the sample that arrived last */
    double value;
    uint64_t falls;
};

void ingest_conflicts_init(struct ingest_conflict_detector *detector, struct hash_seed seed)
{
    *detector = (struct ingest_conflict_detector){.seed = seed};
    CHECK(pthread_mutex_init(&detector->lock, NULL) == 0);
}

void ingest_conflicts_done(struct ingest_conflict_detector *detector)
{
    (void)pthread_mutex_destroy(&detector->lock);
    mem_free(detector->table);
}

static bool is_conflicting_sample(struct ingest_conflict_detector *detector, struct bytes labels,
                                  struct log_entry line, clk_ms uptime_ms)
{
    const uint32_t source = line.time > 0 ? sample_source_of_time(line.time) : 0;
    double value = 0;
    if (source == 0 || sample_source_is_level(source) || sample_source_is_delta(source) ||
        !sample_decode(line.text, &value) || isnan(value)) {
        return false;
    }
    if (detector->table == NULL) {
        detector->table = mem_alloc_array(WATCHED_COUNTERS, sizeof(*detector->table));
    }
    const uint64_t key = hash_bytes(detector->seed, labels) + source;
    struct watched_counter *last = &detector->table[key % WATCHED_COUNTERS];
    if (last->until_ms <= uptime_ms) {
        *last = (struct watched_counter){key, uptime_ms + WATCHED_MS, line.time, value, 0};
    }
    if (last->key != key) {
        return false;
    }
    const bool has_fallen = (line.time >= last->time && value < last->value) ||
                            (line.time <= last->time && value > last->value);
    last->time = line.time;
    last->value = value;
    if (has_fallen) {
        last->falls++;
        last->until_ms = uptime_ms + WATCHED_MS;
    }
    return has_fallen && last->falls > RESETS_MAX;
}

/* The sum of a histogram or a summary falls with each negative observation. */
static bool is_sum_of_observations(struct bytes name)
{
    return name.len > strlen("_sum") &&
           bytes_eq_str(bytes_from(name, name.len - strlen("_sum")), "_sum");
}

static void describe_conflict(struct bytes labels, struct ingest_conflicts *found)
{
    const struct bytes name = labels_get(labels, LABEL_METRIC);
    const struct bytes service = sender_from_labels(labels).name.value;
    (void)snprintf(found->service, sizeof(found->service), "%.*s", BYTES_PRINT(service));
    (void)err_note_set(&found->why, ERR_BAD_INPUT,
                       "the counter %.*s keeps falling, so several processes probably overwrite "
                       "each other: give each process its own service.instance.id",
                       (int)min_u64(name.len, NAME_SHOWN_MAX), (const char *)name.data);
}

void ingest_conflicts_find(struct ingest_conflict_detector *detector, struct bytes batch,
                           clk_ms uptime_ms, struct ingest_conflicts *ret_found)
{
    struct bytes labels;
    struct bytes lines;
    *ret_found = (struct ingest_conflicts){0};
    mutex_lock(&detector->lock);
    while (batch_next_stream(&batch, &labels, &lines)) {
        const bool may_fall = is_sum_of_observations(labels_get(labels, LABEL_METRIC));
        for (struct log_entry line; !may_fall && batch_next_line(&lines, &line);) {
            if (is_conflicting_sample(detector, labels, line, uptime_ms) &&
                ret_found->count++ == 0) {
                describe_conflict(labels, ret_found);
            }
        }
    }
    mutex_unlock(&detector->lock);
}
