/* Limits label cardinality: counts how many distinct values each label of a service has had in the
 * current hour.
 *
 * A label that keeps getting new values (a trace id, a user id) creates a stream for each log line.
 * Then nothing compresses, and every search reads a stream table as large as the lines themselves.
 *
 * A sender of spans may add a service or a value only while it has added fewer than the node still
 * has free. One sender can therefore use half of INGEST_SERVICES_MAX and of INGEST_KNOWN_MAX.
 *
 * Not thread-safe. */
#ifndef INGEST_INGEST_LABEL_LIMIT_H
#define INGEST_INGEST_LABEL_LIMIT_H

#include "clk/clk.h"
#include "lines/batch.h"
#include "map/map.h"

enum {
    INGEST_VALUES_MAX = 1000, /* distinct values per label of one service */
    /* distinct values over all labels of one service, so that one service cannot fill the table */
    INGEST_OF_SERVICE_MAX = 10000,
    INGEST_SERVICES_MAX = 10000,
    INGEST_KNOWN_MAX = 196608 /* total number of label names and values tracked */
};

#define INGEST_VALUES_TIME_MS UINT64_C(3600000)

/* The label values seen in the current hour. To initialize, zero the struct and set `seed`. */
struct ingest_label_limiter {
    struct hash_seed seed;
    /* A rejected label stays in its stream with the value LABEL_VALUE_OVERFLOW, so that selectors
     * still find its lines. Needs feature version 4. */
    bool marks_overflow;
    clk_ms hour;
    /* indexed by the low bits of the sender's hash */
    struct trace_sender_label_quota_usage *senders;
    struct label_cardinality_slot *slots;
    size_t slot_count; /* always a power of two */
    size_t used;
};

void ingest_label_limiter_done(struct ingest_label_limiter *values);

/* A stream's labels, divided into the accepted and the rejected labels. The label bytes are
 * borrowed. */
struct ingest_kept_and_rejected_labels {
    struct label kept[BATCH_LABELS_MAX + 1];
    size_t kept_count;
    struct label refused[BATCH_LABELS_MAX + 1];
    size_t refused_count;
    struct err_note why; /* reason and advice for the first rejected label */
};

/* Counts the label values of one stream of a batch, and decides which labels are accepted. If the
 * stream's service would exceed the limit on the number of services, all its labels are
 * rejected. `sender` is the hash of the sender's name. */
void ingest_label_limiter_admit(struct ingest_label_limiter *values, uint64_t sender,
                                struct bytes labels, clk_ms now_ms,
                                struct ingest_kept_and_rejected_labels *ret_split);

#endif
