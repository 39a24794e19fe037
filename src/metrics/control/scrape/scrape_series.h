/* Remembers the series of the scraped targets, so that a series gets a staleness marker when it
 * ends (ADR 0081).
 *
 * A round first lists all targets of the cluster, then stores this node's scrapes, and then writes
 * a marker for each series that no scrape of the round contained. A node remembers only what it has
 * scraped itself. It *looks up* a target's series in the log store in two cases: the target is new
 * to this node, or the target has gone and its own node may be unable to end its series.
 *
 * This file does no I/O. Memory is limited to SCRAPE_SERIES_BYTES_MAX; further series get no
 * markers. */
#ifndef SCRAPE_SCRAPE_SERIES_H
#define SCRAPE_SCRAPE_SERIES_H

#include "scrape/scrape_targets.h"
#include "search/search.h"

/* Queries do not see a series whose last sample is older than this. */
#define SCRAPE_LOOKBACK ((int64_t)CLK_S(300))

enum {
    SCRAPE_SERIES_BYTES_MAX = 64 * 1024 * 1024
};

/* To initialize, zero the struct and set `seed`. */
struct scrape_series_tracker {
    struct hash_seed seed;
    struct map targets;
    struct map series;
    size_t bytes;
    uint64_t round;
    int64_t round_time; /* Unix time in ns at which the round began; the time of its markers */
};

void scrape_series_done(struct scrape_series_tracker *tracker);

/* Begins a round at `time`. Call scrape_series_register_target for each target next. */
void scrape_series_begin_round(struct scrape_series_tracker *tracker, int64_t time);
void scrape_series_register_target(struct scrape_series_tracker *tracker,
                                   const struct scrape_target *target, raft_node_id self);
/* Declares that the list is complete, so that all targets that are not in it have gone. */
void scrape_series_mark_unlisted_targets(struct scrape_series_tracker *tracker,
                                         const struct controller_live_nodes *reachable);

/* Copies the samples of a scrape at `time` from `batch` to `to`. Skips a sample if its series
 * already has a sample with that timestamp, or if it has its own timestamp and is out of order. */
void scrape_series_copy_new_samples(struct scrape_series_tracker *tracker,
                                    const struct scrape_target *target, struct bytes batch,
                                    int64_t time, struct batch_writer *to);
/* Writes the markers of the series that have ended, as far as they fit, and forgets those series.
 * Call only after the last scrape of a round. */
void scrape_series_mark_stale(struct scrape_series_tracker *tracker, struct batch_writer *to);

/* Begins a lookup: prints the selectors of up to SEARCH_SELECTORS_MAX targets to `texts`, and
 * returns their number. `ret_selectors` points into `texts`. */
size_t scrape_series_begin_stored_lookup(struct scrape_series_tracker *tracker, struct buf *texts,
                                         struct bytes ret_selectors[SEARCH_SELECTORS_MAX]);
/* Ends the lookup with the streams that were found. If `result` is NULL, the lookup has failed, and
 * the same targets are due again. */
void scrape_series_end_stored_lookup(struct scrape_series_tracker *tracker,
                                     const struct search_result *result);

#endif
