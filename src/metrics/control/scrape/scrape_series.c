/* Keeps the targets and their series in two hash maps. See scrape_series.h. */
#include "scrape/scrape_series.h"

#include "lines/sample.h"
#include "map/map_hashed.h"
#include "mem/mem.h"

enum {
    /* upper bound on the bytes of a marker in a batch, apart from its labels */
    MARKER_BYTES = 64
};

enum stored_series_lookup_state {
    LOOKUP_NONE,
    LOOKUP_DUE,
    LOOKUP_RUNNING
};

/* Targets and series are identified by a 64-bit hash with a secret seed. */
struct tracked_target {
    struct map_node node;
    struct list series;
    uint64_t listed;           /* last round whose list had this target */
    uint64_t own;              /* last round in which this node had to scrape the target */
    uint64_t scraped;          /* last round in which this node stored a scrape */
    raft_node_id scraper_node; /* the node that scrapes the target */
    bool is_gone;
    enum stored_series_lookup_state lookup;
    size_t size;
    uint8_t labels[]; /* `job` and `instance` */
};

struct tracked_series {
    struct map_node node;
    struct list link;
    uint64_t seen;     /* last round that had a sample; 0 if the series comes from a lookup */
    int64_t time;      /* of the last sample */
    bool has_own_time; /* As in Prometheus, such a series gets no marker. */
    uint32_t size;
    uint8_t labels[];
};

/* ---- memory ---------------------------------------------------------------------------------- */

/* Returns zeroed memory, or NULL if the limit is reached. */
static void *alloc_within_limit(struct scrape_series_tracker *tracker, size_t bytes)
{
    if (tracker->bytes + bytes > SCRAPE_SERIES_BYTES_MAX) {
        return NULL;
    }
    tracker->bytes += bytes;
    return mem_alloc(bytes);
}

/* Finds a target, or creates it if `adds` is set. Returns NULL if that is not possible. */
static struct tracked_target *find_target_or_add_if_allowed(struct scrape_series_tracker *tracker,
                                                            struct bytes job, struct bytes instance,
                                                            bool adds)
{
    uint8_t scratch[BATCH_LABELS_BYTES_MAX];
    struct buf labels = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    struct label list[] = {{SCRAPE_LABEL_JOB, job}, {SCRAPE_LABEL_INSTANCE, instance}};
    if (labels_encode(list, COUNT_OF(list), &labels) != ERR_OK) {
        return NULL;
    }
    const uint64_t hash = hash_bytes(tracker->seed, buf_bytes(&labels));
    struct map_node *node = map_find_by_hash_only(&tracker->targets, hash);
    if (node != NULL) {
        return CONTAINER_OF(node, struct tracked_target, node);
    }
    struct tracked_target *target =
        adds ? alloc_within_limit(tracker, sizeof(*target) + labels.len) : NULL;
    if (target != NULL) {
        list_init(&target->series);
        target->size = labels.len;
        bytes_copy(target->labels, buf_bytes(&labels));
        map_insert(&tracker->targets, &target->node, hash);
    }
    return target;
}

/* Finds or creates a series of `target`. Returns NULL if the memory limit is reached. */
static struct tracked_series *find_or_add_series(struct scrape_series_tracker *tracker,
                                                 struct tracked_target *target, struct bytes labels)
{
    const uint64_t hash = hash_bytes(tracker->seed, labels);
    struct map_node *node = map_find_by_hash_only(&tracker->series, hash);
    if (node != NULL) {
        return CONTAINER_OF(node, struct tracked_series, node);
    }
    struct tracked_series *series = alloc_within_limit(tracker, sizeof(*series) + labels.len);
    if (series != NULL) {
        series->size = (uint32_t)labels.len;
        bytes_copy(series->labels, labels);
        list_init(&series->link);
        list_push_back(&target->series, &series->link);
        map_insert(&tracker->series, &series->node, hash);
    }
    return series;
}

static void forget_series(struct scrape_series_tracker *tracker, struct tracked_series *series)
{
    list_remove(&series->link);
    map_remove(&tracker->series, &series->node);
    tracker->bytes -= sizeof(*series) + series->size;
    mem_free(series);
}

static void forget_all_series(struct scrape_series_tracker *tracker, struct tracked_target *target)
{
    LIST_FOREACH_ENTRY_SAFE (struct tracked_series, series, &target->series, link) {
        forget_series(tracker, series);
    }
}

static void forget_target(struct scrape_series_tracker *tracker, struct tracked_target *target)
{
    forget_all_series(tracker, target);
    map_remove(&tracker->targets, &target->node);
    tracker->bytes -= sizeof(*target) + target->size;
    mem_free(target);
}

/* Returns the target that follows `after`, or the first target if `after` is NULL. */
static struct tracked_target *next_target(const struct scrape_series_tracker *tracker,
                                          const struct tracked_target *after)
{
    struct map_node *node = map_next(&tracker->targets, after != NULL ? &after->node : NULL);
    return node != NULL ? CONTAINER_OF(node, struct tracked_target, node) : NULL;
}

void scrape_series_done(struct scrape_series_tracker *tracker)
{
    for (struct tracked_target *next = next_target(tracker, NULL); next != NULL;) {
        struct tracked_target *target = next;
        next = next_target(tracker, target);
        forget_target(tracker, target);
    }
    map_done(&tracker->targets);
    map_done(&tracker->series);
}

/* ---- the list of targets --------------------------------------------------------------------- */

void scrape_series_begin_round(struct scrape_series_tracker *tracker, int64_t time)
{
    tracker->round++;
    tracker->round_time = time;
}

void scrape_series_register_target(struct scrape_series_tracker *tracker,
                                   const struct scrape_target *target, raft_node_id self)
{
    struct tracked_target *tracked =
        find_target_or_add_if_allowed(tracker, target->job, target->instance, true);
    if (tracked == NULL) {
        return;
    }
    if (target->scraper_node == self) {
        if (tracked->own == 0 || tracked->own + 1 < tracker->round) {
            tracked->lookup = LOOKUP_DUE;
        }
        tracked->own = tracker->round;
    }
    tracked->listed = tracker->round;
    tracked->scraper_node = target->scraper_node;
    tracked->is_gone = false;
}

void scrape_series_mark_unlisted_targets(struct scrape_series_tracker *tracker,
                                         const struct controller_live_nodes *reachable)
{
    for (struct tracked_target *at = next_target(tracker, NULL); at != NULL;
         at = next_target(tracker, at)) {
        if (at->listed == tracker->round || at->is_gone) {
            continue;
        }
        at->is_gone = true;
        /* The target's node may have died or restarted, so the first other node helps. */
        const size_t helper = reachable->ids[0] == at->scraper_node ? 1 : 0;
        if (helper < reachable->count && reachable->ids[helper] == reachable->self) {
            at->lookup = LOOKUP_DUE;
        }
    }
}

/* ---- samples and markers --------------------------------------------------------------------- */

/* Records a sample, and returns whether it is new. `series` may be NULL. */
static bool track_sample_and_test_if_new(const struct scrape_series_tracker *tracker,
                                         struct tracked_series *series, int64_t time,
                                         bool has_own_time)
{
    if (series == NULL) {
        return true;
    }
    const bool is_new = has_own_time ? time > series->time : time != series->time;
    series->seen = tracker->round;
    series->has_own_time = has_own_time;
    series->time = is_new ? time : series->time;
    return is_new;
}

void scrape_series_copy_new_samples(struct scrape_series_tracker *tracker,
                                    const struct scrape_target *target, struct bytes batch,
                                    int64_t time, struct batch_writer *to)
{
    struct tracked_target *tracked =
        find_target_or_add_if_allowed(tracker, target->job, target->instance, false);
    if (tracked != NULL) {
        tracked->scraped = tracker->round;
    }
    for (struct bytes labels, lines; batch_next_stream(&batch, &labels, &lines);) {
        struct tracked_series *series =
            tracked != NULL ? find_or_add_series(tracker, tracked, labels) : NULL;
        batch_begin_encoded_stream(to, labels);
        for (struct log_entry line; batch_next_line(&lines, &line);) {
            if (track_sample_and_test_if_new(tracker, series, line.time, line.time != time)) {
                batch_add_line(to, line.time, line.text, NULL, 0);
            }
        }
    }
}

static void mark_missing_series_stale(struct scrape_series_tracker *tracker,
                                      struct tracked_target *target, struct batch_writer *to)
{
    LIST_FOREACH_ENTRY_SAFE (struct tracked_series, series, &target->series, link) {
        if (series->seen == tracker->round ||
            to->to->len + series->size + MARKER_BYTES > BATCH_BYTES_MAX) {
            continue;
        }
        if (!series->has_own_time) {
            batch_begin_encoded_stream(to, bytes_of(series->labels, series->size));
            batch_add_sample(to, tracker->round_time, sample_from_bits(SAMPLE_STALE_BITS));
        }
        forget_series(tracker, series);
    }
}

/* The series of a target are left alone if its scrape was not stored or the list was incomplete. */
void scrape_series_mark_stale(struct scrape_series_tracker *tracker, struct batch_writer *to)
{
    for (struct tracked_target *next = next_target(tracker, NULL); next != NULL;) {
        struct tracked_target *target = next;
        next = next_target(tracker, target);
        if (target->is_gone || target->scraped == tracker->round) {
            mark_missing_series_stale(tracker, target, to);
        } else if (target->listed == tracker->round && target->own != tracker->round) {
            forget_all_series(tracker, target); /* Another node continues these series. */
        }
        if (target->is_gone && target->lookup == LOOKUP_NONE && list_empty(&target->series)) {
            forget_target(tracker, target);
        }
    }
}

/* ---- lookups --------------------------------------------------------------------------------- */

size_t scrape_series_begin_stored_lookup(struct scrape_series_tracker *tracker, struct buf *texts,
                                         struct bytes ret_selectors[SEARCH_SELECTORS_MAX])
{
    size_t count = 0;
    for (struct tracked_target *at = next_target(tracker, NULL);
         at != NULL && count < SEARCH_SELECTORS_MAX; at = next_target(tracker, at)) {
        const size_t start = texts->len;
        if (at->lookup != LOOKUP_DUE) {
            continue;
        }
        if (labels_print(bytes_of(at->labels, at->size), texts) != ERR_OK) {
            break;
        }
        at->lookup = LOOKUP_RUNNING;
        ret_selectors[count++].len = texts->len - start;
    }
    for (size_t i = 0, start = 0; i < count; start += ret_selectors[i++].len) {
        ret_selectors[i].data = texts->data + start;
    }
    return count;
}

void scrape_series_end_stored_lookup(struct scrape_series_tracker *tracker,
                                     const struct search_result *result)
{
    for (size_t i = 0; result != NULL && i < result->tally_count; i++) {
        const struct search_stream_totals *found = &result->tallies[i];
        struct tracked_target *target =
            find_target_or_add_if_allowed(tracker, labels_get(found->key, SCRAPE_LABEL_JOB),
                                          labels_get(found->key, SCRAPE_LABEL_INSTANCE), false);
        if (target != NULL && found->newest >= tracker->round_time - SCRAPE_LOOKBACK &&
            found->newest < tracker->round_time) {
            (void)find_or_add_series(tracker, target, found->key);
        }
    }
    for (struct tracked_target *at = next_target(tracker, NULL); at != NULL;
         at = next_target(tracker, at)) {
        if (at->lookup == LOOKUP_RUNNING) {
            at->lookup = result != NULL ? LOOKUP_NONE : LOOKUP_DUE;
        }
    }
}
