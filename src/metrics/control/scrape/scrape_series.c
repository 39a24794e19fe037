/* Keeps the targets and their series in two hash maps. See scrape_series.h. */
#include "scrape/scrape_series.h"

#include "lines/sample.h"
#include "map/map_hashed.h"
#include "mem/mem.h"

enum {
    /* upper bound on the bytes of a marker in a batch, apart from its labels */
    MARKER_BYTES = 64
};

enum lookup {
    LOOKUP_NONE,
    LOOKUP_DUE,
    LOOKUP_RUNS
};

/* Targets and series are identified by a 64-bit hash with a secret seed. */
struct known_target {
    struct map_node node;
    struct list series;
    uint64_t listed;    /* last round whose list had this target */
    uint64_t own;       /* last round in which this node had to scrape the target */
    uint64_t scraped;   /* last round in which this node stored a scrape */
    raft_node_id asker; /* the node that scrapes the target */
    bool is_gone;
    enum lookup lookup;
    size_t size;
    uint8_t labels[]; /* `job` and `instance` */
};

struct known_series {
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
static void *take_memory(struct scrape_series *all, size_t bytes)
{
    if (all->bytes + bytes > SCRAPE_SERIES_BYTES_MAX) {
        return NULL;
    }
    all->bytes += bytes;
    return mem_alloc(bytes);
}

/* Finds a target, or creates it if `adds` is set. Returns NULL if that is not possible. */
static struct known_target *target_of(struct scrape_series *all, struct bytes job,
                                      struct bytes instance, bool adds)
{
    uint8_t room[BATCH_LABELS_BYTES_MAX];
    struct buf labels = {room, 0, sizeof(room), sizeof(room)};
    struct label list[] = {{SCRAPE_LABEL_JOB, job}, {SCRAPE_LABEL_INSTANCE, instance}};
    if (labels_encode(list, COUNT_OF(list), &labels) != ERR_OK) {
        return NULL;
    }
    const uint64_t hash = hash_bytes(all->seed, buf_bytes(&labels));
    struct map_node *node = map_find_hashed(&all->targets, hash);
    if (node != NULL) {
        return CONTAINER_OF(node, struct known_target, node);
    }
    struct known_target *target = adds ? take_memory(all, sizeof(*target) + labels.len) : NULL;
    if (target != NULL) {
        list_init(&target->series);
        target->size = labels.len;
        bytes_copy(target->labels, buf_bytes(&labels));
        map_insert(&all->targets, &target->node, hash);
    }
    return target;
}

/* Finds or creates a series of `target`. Returns NULL if the memory limit is reached. */
static struct known_series *series_of(struct scrape_series *all, struct known_target *target,
                                      struct bytes labels)
{
    const uint64_t hash = hash_bytes(all->seed, labels);
    struct map_node *node = map_find_hashed(&all->series, hash);
    if (node != NULL) {
        return CONTAINER_OF(node, struct known_series, node);
    }
    struct known_series *series = take_memory(all, sizeof(*series) + labels.len);
    if (series != NULL) {
        series->size = (uint32_t)labels.len;
        bytes_copy(series->labels, labels);
        list_init(&series->link);
        list_push_back(&target->series, &series->link);
        map_insert(&all->series, &series->node, hash);
    }
    return series;
}

static void forget_series(struct scrape_series *all, struct known_series *series)
{
    list_remove(&series->link);
    map_remove(&all->series, &series->node);
    all->bytes -= sizeof(*series) + series->size;
    mem_free(series);
}

static void forget_all_series(struct scrape_series *all, struct known_target *target)
{
    LIST_FOREACH_ENTRY_SAFE (struct known_series, series, &target->series, link) {
        forget_series(all, series);
    }
}

static void forget_target(struct scrape_series *all, struct known_target *target)
{
    forget_all_series(all, target);
    map_remove(&all->targets, &target->node);
    all->bytes -= sizeof(*target) + target->size;
    mem_free(target);
}

/* Returns the target that follows `after`, or the first target if `after` is NULL. */
static struct known_target *next_target(const struct scrape_series *all,
                                        const struct known_target *after)
{
    struct map_node *node = map_next(&all->targets, after != NULL ? &after->node : NULL);
    return node != NULL ? CONTAINER_OF(node, struct known_target, node) : NULL;
}

void scrape_series_done(struct scrape_series *all)
{
    for (struct known_target *next = next_target(all, NULL); next != NULL;) {
        struct known_target *target = next;
        next = next_target(all, target);
        forget_target(all, target);
    }
    map_done(&all->targets);
    map_done(&all->series);
}

/* ---- the list of targets --------------------------------------------------------------------- */

void scrape_series_begin(struct scrape_series *all, int64_t time)
{
    all->round++;
    all->round_time = time;
}

void scrape_series_list(struct scrape_series *all, const struct scrape_target *target,
                        raft_node_id self)
{
    struct known_target *known = target_of(all, target->job, target->instance, true);
    if (known == NULL) {
        return;
    }
    if (target->asker == self) {
        if (known->own == 0 || known->own + 1 < all->round) {
            known->lookup = LOOKUP_DUE;
        }
        known->own = all->round;
    }
    known->listed = all->round;
    known->asker = target->asker;
    known->is_gone = false;
}

void scrape_series_end_list(struct scrape_series *all, const struct controller_heard *heard)
{
    for (struct known_target *at = next_target(all, NULL); at != NULL; at = next_target(all, at)) {
        if (at->listed == all->round || at->is_gone) {
            continue;
        }
        at->is_gone = true;
        /* The target's node may have died or restarted, so the first other node helps. */
        const size_t helper = heard->ids[0] == at->asker ? 1 : 0;
        if (helper < heard->count && heard->ids[helper] == heard->self) {
            at->lookup = LOOKUP_DUE;
        }
    }
}

/* ---- samples and markers --------------------------------------------------------------------- */

/* Starts a stream with an encoded label set. */
static void open_series(struct batch_writer *to, struct bytes labels)
{
    struct label list[BATCH_LABELS_MAX + 2];
    size_t count = 0;
    while (count < COUNT_OF(list) && labels_next(&labels, &list[count])) {
        count++;
    }
    batch_begin_stream_as_is(to, list, count);
}

/* Records a sample, and returns whether it is new. `series` may be NULL. */
static bool record_sample(const struct scrape_series *all, struct known_series *series,
                          int64_t time, bool has_own_time)
{
    if (series == NULL) {
        return true;
    }
    const bool is_new = has_own_time ? time > series->time : time != series->time;
    series->seen = all->round;
    series->has_own_time = has_own_time;
    series->time = is_new ? time : series->time;
    return is_new;
}

void scrape_series_copy(struct scrape_series *all, const struct scrape_target *target,
                        struct bytes batch, int64_t time, struct batch_writer *to)
{
    struct known_target *known = target_of(all, target->job, target->instance, false);
    if (known != NULL) {
        known->scraped = all->round;
    }
    for (struct bytes labels, lines; batch_next_stream(&batch, &labels, &lines);) {
        struct known_series *series = known != NULL ? series_of(all, known, labels) : NULL;
        open_series(to, labels);
        for (struct log_entry line; batch_next_line(&lines, &line);) {
            if (record_sample(all, series, line.time, line.time != time)) {
                batch_add_line(to, line.time, line.text, NULL, 0);
            }
        }
    }
}

static void end_unseen_series(struct scrape_series *all, struct known_target *target,
                              struct batch_writer *to)
{
    LIST_FOREACH_ENTRY_SAFE (struct known_series, series, &target->series, link) {
        if (series->seen == all->round ||
            to->to->len + series->size + MARKER_BYTES > BATCH_BYTES_MAX) {
            continue;
        }
        if (!series->has_own_time) {
            open_series(to, bytes_of(series->labels, series->size));
            batch_add_sample(to, all->round_time, sample_from_bits(SAMPLE_STALE_BITS));
        }
        forget_series(all, series);
    }
}

/* The series of a target are left alone if its scrape was not stored or the list was incomplete. */
void scrape_series_write_markers(struct scrape_series *all, struct batch_writer *to)
{
    for (struct known_target *next = next_target(all, NULL); next != NULL;) {
        struct known_target *target = next;
        next = next_target(all, target);
        if (target->is_gone || target->scraped == all->round) {
            end_unseen_series(all, target, to);
        } else if (target->listed == all->round && target->own != all->round) {
            forget_all_series(all, target); /* Another node continues these series. */
        }
        if (target->is_gone && target->lookup == LOOKUP_NONE && list_empty(&target->series)) {
            forget_target(all, target);
        }
    }
}

/* ---- lookups --------------------------------------------------------------------------------- */

size_t scrape_series_begin_lookup(struct scrape_series *all, struct buf *texts,
                                  struct bytes ret_selectors[SEARCH_SELECTORS_MAX])
{
    size_t count = 0;
    for (struct known_target *at = next_target(all, NULL);
         at != NULL && count < SEARCH_SELECTORS_MAX; at = next_target(all, at)) {
        const size_t start = texts->len;
        if (at->lookup != LOOKUP_DUE) {
            continue;
        }
        if (labels_print(bytes_of(at->labels, at->size), texts) != ERR_OK) {
            break;
        }
        at->lookup = LOOKUP_RUNS;
        ret_selectors[count++].len = texts->len - start;
    }
    for (size_t i = 0, start = 0; i < count; start += ret_selectors[i++].len) {
        ret_selectors[i].data = texts->data + start;
    }
    return count;
}

void scrape_series_end_lookup(struct scrape_series *all, const struct search_result *result)
{
    for (size_t i = 0; result != NULL && i < result->tally_count; i++) {
        const struct search_tally *found = &result->tallies[i];
        struct known_target *target =
            target_of(all, labels_get(found->key, SCRAPE_LABEL_JOB),
                      labels_get(found->key, SCRAPE_LABEL_INSTANCE), false);
        if (target != NULL && found->newest >= all->round_time - SCRAPE_LOOK_BACK &&
            found->newest < all->round_time) {
            (void)series_of(all, target, found->key);
        }
    }
    for (struct known_target *at = next_target(all, NULL); at != NULL; at = next_target(all, at)) {
        if (at->lookup == LOOKUP_RUNS) {
            at->lookup = result != NULL ? LOOKUP_NONE : LOOKUP_DUE;
        }
    }
}
