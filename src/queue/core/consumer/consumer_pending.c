/* Decides what should happen to a consumer's pending messages at a given time.
 *
 * The reads on the delivering edge thread and the operation that it then proposes both use
 * consumer_choose_pending_action, so the operation does what the read predicted. */
#include "consumer/consumer_priv.h"

#include "map/map.h"
#include "mem/mem.h"

enum {
    KEYS_CAPACITY_MIN = 256,
    /* Maximum rows that consumer_get_status scans for a new message. If it finds none, it leaves
     * the search to a DELIVER operation, which permanently advances the consumer past the scanned
     * rows. */
    STATUS_SCAN_ROWS = 64,
    /* A scan that has examined this many messages and found a due message leaves the remaining due
     * messages to later scans. Feature level 3 never has so many pending messages. */
    DUE_SCAN_MAX = CONSUMER_PENDING_LEVEL_3 + 2 * CONSUMER_HELD_MAX
};

static bool insert_ordering_key(struct consumer_ordering_key_set *keys, uint32_t key)
{
    size_t at = hash_u64(key) & (keys->capacity - 1);
    while (keys->slots[at] != 0 && keys->slots[at] != key) {
        at = (at + 1) & (keys->capacity - 1);
    }
    bool is_new = keys->slots[at] == 0;
    keys->slots[at] = key;
    keys->count += is_new;
    return is_new;
}

bool consumer_ordering_keys_add(struct consumer_ordering_key_set *keys, uint32_t key)
{
    if (2 * keys->count >= keys->capacity) {
        struct consumer_ordering_key_set larger = {
            .capacity = keys->capacity == 0 ? KEYS_CAPACITY_MIN : 4 * keys->capacity};
        larger.slots = mem_alloc_array(larger.capacity, sizeof(*larger.slots));
        for (size_t i = 0; i < keys->capacity; i++) {
            if (keys->slots[i] != 0) {
                insert_ordering_key(&larger, keys->slots[i]);
            }
        }
        mem_free(keys->slots);
        *keys = larger;
    }
    return insert_ordering_key(keys, key);
}

bool consumer_retries_exhausted(const struct consumer *consumer,
                                const struct consumer_unacked_msg_entry *entry)
{
    uint64_t most = consumer->config.max_deliver;
    return entry->state == CONSUMER_TERMINATED || (most > 0 && entry->deliveries >= most);
}

uint64_t consumer_max_in_flight(const struct consumer *consumer)
{
    uint64_t requested = consumer->config.max_ack_pending;
    return min_u64(requested == 0 ? UINT64_MAX : requested, consumer_pending_cap(consumer));
}

struct consumer_position consumer_ack_floor(const struct consumer *consumer,
                                            const struct consumer_position *first, clk_ms now_ms)
{
    struct consumer_position floor = {consumer->delivered.consumer_seq, consumer->delivered.seq,
                                      now_ms};
    if (first != NULL) {
        floor.consumer_seq = first->consumer_seq - 1;
        floor.seq = first->seq - 1;
    }
    return floor.consumer_seq > consumer->floor.consumer_seq ? floor : consumer->floor;
}

void consumer_pending_scan_init(struct consumer_pending_scan *scan, struct table_txn *txn,
                                const struct stream *stream, const struct consumer *consumer,
                                clk_ms now_ms)
{
    scan->txn = txn;
    scan->stream = stream;
    scan->consumer = consumer;
    scan->now_ms = now_ms;
    scan->keys = (struct consumer_ordering_key_set){0};
    scan->live_seq = 0;
    scan->examined = 0;
    scan->has_due = false;
}

void consumer_pending_scan_done(struct consumer_pending_scan *scan)
{
    mem_free(scan->keys.slots);
}

static bool may_have_deleted_msgs(const struct consumer_pending_scan *scan)
{
    return scan->consumer->interior_removals != scan->stream->interior_removals;
}

bool consumer_page_needs_scan(const struct consumer_pending_scan *scan,
                              const struct consumer_pending_page_header *head)
{
    const bool has_enough = scan->has_due && scan->examined >= DUE_SCAN_MAX;
    return (head->due_ms <= scan->now_ms && !has_enough) || head->first_seq < scan->stream->first ||
           may_have_deleted_msgs(scan) || scan->consumer->config.key_tokens != 0;
}

/* Checks whether message `seq` is still in the stream. Calls must use increasing sequence numbers,
 * so that neighboring messages share one row lookup. */
static enum err is_still_stored(struct consumer_pending_scan *scan, uint64_t seq, bool *ret_stored)
{
    if (scan->live_seq == 0 || (seq > scan->live_seq && seq - scan->live_seq > STREAM_RANGE)) {
        stream_cursor_init(&scan->cursor, scan->txn, scan->stream,
                           &(struct stream_message_filter){.from = seq});
    }
    while (scan->live_seq < seq) {
        struct stream_msg_meta item;
        enum err err = stream_cursor_next(&scan->cursor, &item);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        scan->live_seq = err == ERR_OK ? item.sequence : UINT64_MAX;
    }
    *ret_stored = scan->live_seq == seq;
    return ERR_OK;
}

enum err consumer_choose_pending_action(struct consumer_pending_scan *scan,
                                        const struct consumer_unacked_msg_entry *entry,
                                        enum consumer_pending_msg_action *ret_action)
{
    const struct consumer_config *config = &scan->consumer->config;
    bool is_held = entry->state == CONSUMER_HELD;
    bool is_due = !is_held && entry->due_ms <= scan->now_ms;
    bool is_stored = entry->seq >= scan->stream->first;
    /* Always look up a message that is due: a change of filters may have caused its removal from
     * the stream. */
    if (is_stored && (is_due || may_have_deleted_msgs(scan))) {
        TRY(is_still_stored(scan, entry->seq, &is_stored));
    }
    bool is_over = is_due && consumer_retries_exhausted(scan->consumer, entry);
    scan->examined++;
    scan->has_due |= is_stored && is_due && (!is_over || config->dead == CONSUMER_DEAD_NONE);
    if (!is_stored || (is_over && config->dead == CONSUMER_DEAD_NONE)) {
        *ret_action = is_stored ? CONSUMER_ACTION_GIVE_UP : CONSUMER_ACTION_DROP;
        return ERR_OK;
    }
    bool is_first = entry->key != 0 && consumer_ordering_keys_add(&scan->keys, entry->key);
    if (is_held) {
        *ret_action = is_first ? CONSUMER_ACTION_RELEASE : CONSUMER_ACTION_STAY_HELD;
    } else if (is_due) {
        *ret_action = is_over ? CONSUMER_ACTION_DEAD_LETTER : CONSUMER_ACTION_REDELIVER;
    } else {
        *ret_action = CONSUMER_ACTION_WAIT;
    }
    return ERR_OK;
}

struct pending_scan_result_builder {
    struct consumer_pending_scan scan;
    struct consumer_pending_scan_result summary;
    struct consumer_position first; /* the oldest pending message; seq is 0 until one is found */
    uint64_t cost_max;
    struct consumer_pending_page page;
};

static void record_oldest_pending(struct pending_scan_result_builder *s, uint64_t seq,
                                  uint64_t consumer_seq)
{
    if (s->first.seq == 0) {
        s->first = (struct consumer_position){.consumer_seq = consumer_seq, .seq = seq};
    }
}

static void add_pending_entry_to_summary(struct pending_scan_result_builder *s,
                                         const struct consumer_unacked_msg_entry *entry,
                                         enum consumer_pending_msg_action action)
{
    struct consumer_ack_pending_status *status = &s->summary.status;
    if (action == CONSUMER_ACTION_DROP) {
        s->summary.has_removed = true;
        return;
    }
    if (action == CONSUMER_ACTION_GIVE_UP) {
        status->can_give_up = true;
        return;
    }
    record_oldest_pending(s, entry->seq, entry->first_consumer_seq);
    status->held += entry->state == CONSUMER_HELD;
    status->ack_pending += entry->state != CONSUMER_HELD;
    status->redelivered += entry->deliveries > 1;
    status->has_dead_letter |= action == CONSUMER_ACTION_DEAD_LETTER;
    s->summary.has_redelivery |= action == CONSUMER_ACTION_REDELIVER;
    s->summary.has_release |= action == CONSUMER_ACTION_RELEASE;
    if (action == CONSUMER_ACTION_WAIT && entry->due_ms < status->due_ms) {
        status->due_ms = entry->due_ms;
    }
}

static enum err add_pending_page_to_summary(void *context,
                                            const struct consumer_pending_page_header *head)
{
    struct pending_scan_result_builder *s = context;
    const bool needs_scan = consumer_page_needs_scan(&s->scan, head);
    s->summary.cost += CONSUMER_ROW_COST + (needs_scan ? head->count : 0);
    if (s->summary.cost > s->cost_max) {
        return ERR_INCOMPLETE;
    }
    if (!needs_scan) {
        struct consumer_ack_pending_status *status = &s->summary.status;
        record_oldest_pending(s, head->first_seq, head->first_consumer_seq);
        status->ack_pending += head->count;
        status->redelivered += head->redelivered;
        if (head->due_ms > s->scan.now_ms) {
            status->due_ms = min_u64(status->due_ms, head->due_ms);
        }
        return ERR_OK;
    }
    TRY(consumer_page_read(head, &s->page));
    for (uint32_t i = 0; i < s->page.count; i++) {
        enum consumer_pending_msg_action action;
        TRY(consumer_choose_pending_action(&s->scan, &s->page.entries[i], &action));
        add_pending_entry_to_summary(s, &s->page.entries[i], action);
    }
    return ERR_OK;
}

enum err consumer_summarize_pending(struct table_txn *txn, const struct stream *stream,
                                    const struct consumer *consumer, clk_ms now_ms,
                                    uint64_t cost_max,
                                    struct consumer_pending_scan_result *ret_summary)
{
    struct pending_scan_result_builder s;
    s.summary = (struct consumer_pending_scan_result){.status.due_ms = CLK_NEVER};
    s.first = (struct consumer_position){0};
    consumer_pending_scan_init(&s.scan, txn, stream, consumer, now_ms);
    s.cost_max = cost_max;
    enum err err = consumer_page_header_each(txn, consumer, add_pending_page_to_summary, &s);
    consumer_pending_scan_done(&s.scan);
    TRY(err);
    struct consumer_ack_pending_status *status = &s.summary.status;
    status->first = s.first.seq;
    status->floor = consumer_ack_floor(consumer, s.first.seq == 0 ? NULL : &s.first, now_ms);
    status->floor.time_ms = consumer->floor.time_ms;
    bool has_capacity = status->ack_pending < consumer_max_in_flight(consumer);
    status->is_full = !has_capacity || status->held >= CONSUMER_HELD_MAX;
    status->can_deliver = s.summary.has_redelivery || (s.summary.has_release && has_capacity);
    *ret_summary = s.summary;
    return ERR_OK;
}

enum err consumer_get_status(struct table_txn *view, const struct consumer *consumer, clk_ms now_ms,
                             struct consumer_ack_pending_status *ret_status)
{
    struct stream stream;
    struct consumer_pending_scan_result summary;
    TRY(stream_get(view, consumer->stream, &stream));
    TRY(consumer_summarize_pending(view, &stream, consumer, now_ms, UINT64_MAX, &summary));
    enum err err = ERR_OK;
    if (!summary.status.can_deliver && !summary.status.is_full &&
        consumer->delivered.seq < stream.last) {
        struct stream_cursor search;
        struct stream_msg_meta item;
        consumer_init_stream_cursor(&search, view, &stream, consumer, consumer->delivered.seq, 0);
        search.budget = STATUS_SCAN_ROWS;
        err = stream_cursor_next(&search, &item);
        if (err != ERR_OK && err != ERR_INCOMPLETE && err != ERR_NOT_FOUND) {
            return err;
        }
        summary.status.can_deliver = err != ERR_NOT_FOUND;
    }
    *ret_status = summary.status;
    return ERR_OK;
}

enum err consumer_next_msg_time(struct table_txn *view, const struct consumer *consumer,
                                uint64_t after, uint64_t *ret_time_ns)
{
    struct stream stream;
    struct stream_cursor search;
    struct stream_msg_meta item;
    TRY(stream_get(view, consumer->stream, &stream));
    consumer_init_stream_cursor(&search, view, &stream, consumer, after, 0);
    TRY(stream_cursor_next(&search, &item));
    *ret_time_ns = item.time_ns;
    return ERR_OK;
}

static struct consumer_pending_msg
entry_to_pending_msg(const struct consumer *consumer,
                     const struct consumer_unacked_msg_entry *entry)
{
    return (struct consumer_pending_msg){.seq = entry->seq,
                                         .consumer_seq = entry->consumer_seq,
                                         .deliveries = entry->deliveries,
                                         .due_ms = entry->due_ms,
                                         .is_last = consumer_retries_exhausted(consumer, entry),
                                         .cause = entry->state == CONSUMER_TERMINATED
                                                      ? CONSUMER_CAUSE_TERMINATED
                                                      : CONSUMER_CAUSE_MAX_DELIVER};
}

enum err consumer_pending_get(struct table_txn *view, const struct consumer *consumer, uint64_t seq,
                              struct consumer_pending_msg *ret_pending)
{
    struct stream stream;
    struct stream_msg_meta item;
    struct consumer_unacked_msg_entry *entry;
    struct consumer_pending_page page;
    page.count = 0;
    TRY(consumer_find_pending_entry(view, NULL, consumer, &page, seq, &entry));
    if (entry->state == CONSUMER_HELD) {
        return ERR_NOT_FOUND;
    }
    TRY(stream_get(view, consumer->stream, &stream));
    TRY(stream_msg_meta_get(view, &stream, seq, &item));
    *ret_pending = entry_to_pending_msg(consumer, entry);
    return ERR_OK;
}

/* Finds the page's first message after `after` that is waiting to be dead-lettered. Returns
 * ERR_NOT_FOUND if there is none. */
static enum err find_dead_letter_in_page(struct consumer_pending_scan *scan,
                                         const struct consumer_pending_page_header *head,
                                         uint64_t after, struct consumer_pending_msg *ret_pending)
{
    if (head->due_ms > scan->now_ms) {
        return ERR_NOT_FOUND;
    }
    struct consumer_pending_page page;
    enum err err = consumer_page_read(head, &page);
    for (uint32_t i = 0; err == ERR_OK && i < page.count; i++) {
        enum consumer_pending_msg_action action = CONSUMER_ACTION_WAIT;
        if (page.entries[i].seq > after) {
            err = consumer_choose_pending_action(scan, &page.entries[i], &action);
        }
        if (action == CONSUMER_ACTION_DEAD_LETTER) {
            *ret_pending = entry_to_pending_msg(scan->consumer, &page.entries[i]);
            return ERR_OK;
        }
    }
    return err == ERR_OK ? ERR_NOT_FOUND : err;
}

enum err consumer_next_dead_letter(struct table_txn *view, const struct consumer *consumer,
                                   clk_ms now_ms, uint64_t after,
                                   struct consumer_pending_msg *ret_pending)
{
    struct stream stream = {0};
    struct consumer_pending_page_header head;
    struct consumer_pending_scan scan;
    consumer_pending_scan_init(&scan, view, &stream, consumer, now_ms);
    enum err err = stream_get(view, consumer->stream, &stream);
    if (err == ERR_OK) {
        err = consumer_page_header_seek(view, consumer, after + 1, &head);
    }
    while (err == ERR_OK) {
        err = find_dead_letter_in_page(&scan, &head, after, ret_pending);
        if (err != ERR_NOT_FOUND) {
            break;
        }
        err = consumer_page_header_next(view, consumer, &head);
    }
    consumer_pending_scan_done(&scan);
    return err;
}
