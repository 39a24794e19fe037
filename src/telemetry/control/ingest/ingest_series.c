/* Tracks the active series as 8-byte slots of a hash table. See ingest_series.h.
 *
 * Series, jobs and senders are identified by short hashes with a secret seed. A collision only
 * makes the counts slightly wrong; the stored labels are never affected. */
#include "ingest/ingest_series.h"

#include "mem/mem.h"

enum {
    SLOTS_FIRST = 1024,
    SENDER_BITS = 15,
    SHOWN_MAX = 40 /* maximum bytes of a name in an error message */
};

struct ingest_series_slot {
    uint32_t hash; /* 0 if the slot is free */
    unsigned job : 16;
    unsigned sender : SENDER_BITS;
    unsigned is_recent : 1; /* the series had a sample in the current period */
};

struct series_count_per_job_and_sender {
    uint32_t of_job[1 << 16];
    uint32_t of_sender[1 << SENDER_BITS];
};

void ingest_series_done(struct ingest_series_limiter *series)
{
    mem_free(series->slots);
    mem_free(series->counts);
    *series = (struct ingest_series_limiter){
        .seed = series->seed, .of_job_max = series->of_job_max, .total_max = series->total_max};
}

/* Returns the slot that holds the series `key`, or else the free slot in which to insert it. */
static struct ingest_series_slot *find_series_slot(const struct ingest_series_limiter *series,
                                                   struct ingest_series_slot key)
{
    for (size_t at = key.hash >> 1;; at++) {
        struct ingest_series_slot *slot = &series->slots[at & (series->slot_count - 1)];
        if (slot->hash == 0 ||
            (slot->hash == key.hash && slot->job == key.job && slot->sender == key.sender)) {
            return slot;
        }
    }
}

/* Moves the series to a table with `slot_count` slots. If `ends_period` is set, only the series of
 * the period that ends are kept. */
static void rehash_series_table(struct ingest_series_limiter *series, size_t slot_count,
                                bool ends_period)
{
    struct ingest_series_slot *old = series->slots;
    const size_t old_count = series->slot_count;
    series->slot_count = slot_count;
    series->slots = mem_alloc_array(slot_count, sizeof(*old));
    for (size_t i = 0; i < old_count; i++) {
        struct ingest_series_slot slot = old[i];
        if (slot.hash != 0 && ends_period && !slot.is_recent) {
            series->counts->of_job[slot.job]--;
            series->counts->of_sender[slot.sender]--;
            series->used--;
        } else if (slot.hash != 0) {
            slot.is_recent = slot.is_recent && !ends_period;
            *find_series_slot(series, slot) = slot;
        }
    }
    mem_free(old);
}

static void age_and_grow_table(struct ingest_series_limiter *series, clk_ms period)
{
    if (period > series->period + 1) {
        ingest_series_done(series);
    }
    if (series->counts == NULL) {
        series->counts = mem_alloc(sizeof(*series->counts));
        series->period = period;
        rehash_series_table(series, SLOTS_FIRST, false);
    }
    if (period > series->period) {
        series->period = period;
        rehash_series_table(series, series->slot_count, true);
    }
    if (4 * series->used >= 3 * series->slot_count) {
        rehash_series_table(series, 2 * series->slot_count, false);
    }
}

static enum err series_limit_error(struct bytes labels, const char *owner, uint32_t count,
                                   struct err_note *why)
{
    struct bytes name = labels_get(labels, LABEL_METRIC);
    struct bytes job = labels_get(labels, BYTES_LITERAL("job"));
    name.len = name.len < SHOWN_MAX ? name.len : SHOWN_MAX;
    job.len = job.len < SHOWN_MAX ? job.len : SHOWN_MAX;
    return err_note_set(why, ERR_FULL,
                        "a new series of %.*s{job=\"%.*s\"} exceeds the limit of %u active series "
                        "for this %s: drop labels that have many values",
                        BYTES_PRINT(name), BYTES_PRINT(job), count, owner);
}

enum err ingest_series_admit(struct ingest_series_limiter *series, uint64_t sender,
                             struct bytes labels, clk_ms now_ms, struct err_note *why)
{
    age_and_grow_table(series, now_ms / INGEST_SERIES_PERIOD_MS);
    const struct hash_seed seed = {series->seed.k0 ^ sender, series->seed.k1};
    const struct ingest_series_slot key = {
        .hash = (uint32_t)hash_bytes(seed, labels) | 1,
        .job = (uint16_t)hash_bytes(seed, labels_get(labels, BYTES_LITERAL("job"))),
        .sender = sender & ((1u << SENDER_BITS) - 1),
        .is_recent = true};
    struct ingest_series_slot *slot = find_series_slot(series, key);
    if (slot->hash == 0) {
        uint32_t *of_job = &series->counts->of_job[key.job];
        uint32_t *of_sender = &series->counts->of_sender[key.sender];
        if (*of_job >= series->of_job_max) {
            return series_limit_error(labels, "job", *of_job, why);
        }
        if (*of_sender + series->used >= series->total_max) {
            return series_limit_error(labels, "sender", *of_sender, why);
        }
        ++*of_job;
        ++*of_sender;
        series->used++;
    }
    *slot = key;
    return ERR_OK;
}
