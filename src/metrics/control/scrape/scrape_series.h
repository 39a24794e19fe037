/* Remembers the series of one scraped target, so that a series gets a staleness marker when it ends
 * (ADR 0141). This file does no I/O, and only one thread may use a set at a time. */
#ifndef SCRAPE_SCRAPE_SERIES_H
#define SCRAPE_SCRAPE_SERIES_H

#include "lines/batch.h"
#include "list/list.h"
#include "map/map.h"

#include <stdatomic.h>

enum {
    /* the memory of all sets of a node; further series get no markers */
    SCRAPE_SERIES_BYTES_MAX = 1024 * 1024 * 1024
};

struct scrape_series_set {
    struct hash_seed seed;
    atomic_size_t *node_bytes; /* the memory of all sets */
    struct map by_labels;
    struct list seen;    /* the series of the current scrape */
    struct list ending;  /* the series whose markers are being stored */
    struct list missing; /* all others */
};

/* Decides whether a series may be stored. If not, `admit` sets `why`. */
struct scrape_series_limit {
    bool (*admit)(void *context, struct bytes labels, struct err_note *why);
    void *context;
};

void scrape_series_init(struct scrape_series_set *set, struct hash_seed seed,
                        atomic_size_t *node_bytes);
/* Forgets all series. The set remains usable. */
void scrape_series_clear(struct scrape_series_set *set);

/* Begins a scrape: all series are missing until it has a sample of them. */
void scrape_series_begin_scrape(struct scrape_series_set *set);
/* Copies the samples of a scrape at `time` from `batch` to `to`. Skips a sample if its series
 * already has a sample with that timestamp, or if it has its own timestamp and is out of order.
 * Duplicates within the scrape, and the samples of a series that `limit` refuses, count as rejected
 * in `to`. `limit` may be NULL. */
void scrape_series_copy_new_samples(struct scrape_series_set *set, struct bytes batch, int64_t time,
                                    const struct scrape_series_limit *limit,
                                    struct batch_writer *to);
/* Adds a series that was found in the store as missing, unless the set has it. */
void scrape_series_add_stored(struct scrape_series_set *set, struct bytes labels);
/* Writes markers for the missing series, until the batch has `batch_bytes`. Returns true if none is
 * left. */
bool scrape_series_mark_missing(struct scrape_series_set *set, int64_t time, size_t batch_bytes,
                                struct batch_writer *to);
/* Forgets the series whose markers a batch has stored. If the batch was lost, they are missing
 * again in the next scrape. */
void scrape_series_end_batch(struct scrape_series_set *set, bool is_stored);

#endif
