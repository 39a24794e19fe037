/* Detects counters that several processes write under one source (sample_source.h), such as workers
 * that have inherited a start time. Queries cannot add those up, so their values are lost.
 *
 * The total of one process does not fall, except at a rare reset. A fixed table watches a changing
 * selection of the counters, and counts how often each total falls. */
#ifndef INGEST_INGEST_CONFLICTS_H
#define INGEST_INGEST_CONFLICTS_H

#include "clk/clk.h"
#include "lines/batch.h"
#include "map/map.h"

#include <pthread.h>

struct watched_counter;

struct ingest_conflict_detector {
    struct hash_seed seed;
    pthread_mutex_t lock; /* guards the table; only decoders take it */
    struct watched_counter *table;
};

/* The samples of a batch that contradict earlier samples. The texts describe the first. */
struct ingest_conflicts {
    uint32_t count;
    char service[ERR_NOTE_MAX];
    struct err_note why;
};

void ingest_conflicts_init(struct ingest_conflict_detector *detector, struct hash_seed seed);
void ingest_conflicts_done(struct ingest_conflict_detector *detector);
/* Examines a batch of samples, on a worker thread. */
void ingest_conflicts_find(struct ingest_conflict_detector *detector, struct bytes batch,
                           clk_ms uptime_ms, struct ingest_conflicts *ret_found);

#endif
