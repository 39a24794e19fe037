/* Encodes and decodes the broadcasts of evicted and lost data (logstore_controller_evictions.h). */
#include "logstore_controller/logstore_controller_evictions.h"

#include "clk/clk_now.h"

enum {
    VALUE_BYTES = 16,
    PROBLEM_LASTS_MS = 5 * 60 * 1000, /* after the last eviction */
    /* Evicting older data is the normal work of a disk limit, and is no problem. */
    RECENT_MS = 24 * 3600 * 1000
};

struct eviction_visitor {
    eviction_visit_fn *visit;
    void *context;
};

static struct bytes eviction_broadcast_key(const struct logstore_sender_eviction *eviction)
{
    return bytes_of(eviction->labels, eviction->labels_len);
}

void evictions_broadcast(struct node_edge *edge, const struct logstore_evictions *list,
                         uint64_t retention_ms, struct logstore_evictions *broadcast)
{
    for (uint32_t i = 0; i < broadcast->count; i++) {
        if (!bytes_eq(eviction_broadcast_key(&broadcast->senders[i]),
                      eviction_broadcast_key(&list->senders[i]))) {
            news_drop(edge, BROADCAST_EVICTED, eviction_broadcast_key(&broadcast->senders[i]));
        }
    }
    for (uint32_t i = 0; i < list->count; i++) {
        const struct logstore_sender_eviction *eviction = &list->senders[i];
        uint8_t value[VALUE_BYTES];
        put_u64(value, (uint64_t)eviction->until);
        put_u64(value + 8, eviction->at_ms);
        if (((uint64_t)eviction->until / CLK_MS(1)) + retention_ms < clk_cluster_ms()) {
            news_drop(edge, BROADCAST_EVICTED, eviction_broadcast_key(eviction));
        } else { /* After ERR_FULL, the next call retries. */
            CHECK_OK(err_ignore(news_put(edge, BROADCAST_EVICTED, eviction_broadcast_key(eviction),
                                         bytes_of(value, sizeof(value))),
                                ERR_FULL));
        }
    }
    *broadcast = *list;
}

static void decode_and_visit_eviction(void *context, const struct news_fact *fact)
{
    const struct eviction_visitor *self = context;
    if (fact->value.len >= VALUE_BYTES) {
        const struct reported_eviction eviction = {.node = fact->node,
                                                   .labels = fact->key,
                                                   .until = (int64_t)get_u64(fact->value.data),
                                                   .at_ms = get_u64(fact->value.data + 8)};
        self->visit(self->context, &eviction);
    }
}

void evictions_each(struct node_edge *edge, eviction_visit_fn *visit, void *context)
{
    struct eviction_visitor self = {visit, context};
    news_each(edge, BROADCAST_EVICTED, decode_and_visit_eviction, &self);
}

static void add_eviction_problem(void *context, const struct reported_eviction *eviction)
{
    const clk_ms until_ms = min_u64((uint64_t)eviction->until / CLK_MS(1), eviction->at_ms);
    const clk_ms kept_ms = eviction->at_ms - until_ms;
    if (kept_ms >= RECENT_MS || clk_cluster_ms() >= eviction->at_ms + PROBLEM_LASTS_MS) {
        return;
    }
    const struct sender_service_and_data_type sender = sender_from_labels(eviction->labels);
    struct problem problem = {.code = PROBLEM_LOGS_EVICTED,
                              .subject =
                                  sender.name.value.len > 0 ? sender.name.value : BATCH_NO_SERVICE,
                              .part = bytes_of_str(sender.signal),
                              .params = {PROBLEM_NUMBER("kept_ms", kept_ms)}};
    problem_add_involved_node(&problem, eviction->node);
    problem_add(context, &problem);
}

void evictions_add_problems(struct node_edge *edge, struct problem_list *found)
{
    evictions_each(edge, add_eviction_problem, found);
}

void lost_ranges_broadcast(struct node_edge *edge, enum news_topic topic,
                           const struct logstore *store)
{
    struct logstore_time_range ranges[NEWS_VALUE_MAX / VALUE_BYTES];
    uint8_t value[NEWS_VALUE_MAX];
    const size_t count = logstore_lost_ranges(store, ranges, COUNT_OF(ranges));
    for (size_t i = 0; i < count; i++) {
        put_u64(value + (i * VALUE_BYTES), (uint64_t)ranges[i].oldest);
        put_u64(value + (i * VALUE_BYTES) + 8, (uint64_t)ranges[i].newest);
    }
    if (count == 0) {
        news_drop(edge, topic, BYTES_LITERAL(""));
    } else { /* After ERR_FULL, the next call retries. */
        CHECK_OK(err_ignore(
            news_put(edge, topic, BYTES_LITERAL(""), bytes_of(value, count * VALUE_BYTES)),
            ERR_FULL));
    }
}

struct lost_range_search {
    struct logstore_time_range wanted;
    struct logstore_time_range lost;
    raft_node_id node;
};

static void add_overlapping_losses(void *context, const struct news_fact *fact)
{
    struct lost_range_search *self = context;
    for (struct reader from = reader_of(fact->value); reader_left(&from) >= VALUE_BYTES;) {
        const int64_t oldest = (int64_t)read_u64(&from);
        const int64_t newest = (int64_t)read_u64(&from);
        if (oldest <= self->wanted.newest && newest >= self->wanted.oldest) {
            self->node = fact->node;
            self->lost.oldest = oldest < self->lost.oldest ? oldest : self->lost.oldest;
            self->lost.newest = newest > self->lost.newest ? newest : self->lost.newest;
        }
    }
}

raft_node_id lost_ranges_find(struct node_edge *edge, enum news_topic topic,
                              struct logstore_time_range times,
                              struct logstore_time_range *ret_lost)
{
    struct lost_range_search search = {.wanted = times, .lost = {INT64_MAX, 0}};
    news_each(edge, topic, add_overlapping_losses, &search);
    *ret_lost = search.lost;
    return search.node;
}
