/* Decides what should happen to a consumer's pending messages at a given time.
 *
 * The reads on the delivering edge thread and the operation that it then proposes both use
 * consumer_judge, so the operation does what the read predicted. */
#include "consumer/consumer_priv.h"

#include "map/map.h"
#include "mem/mem.h"

enum {
    KEYS_ROOM_MIN = 256,
    /* Maximum rows that consumer_look scans for a new message. If it finds none, it leaves the
     * search to a DELIVER operation, which permanently advances the consumer past the scanned
     * rows. */
    LOOK_ROWS = 64
};

static bool keys_insert(struct consumer_keys *keys, uint32_t key)
{
    size_t at = hash_u64(key) & (keys->room - 1);
    while (keys->slots[at] != 0 && keys->slots[at] != key) {
        at = (at + 1) & (keys->room - 1);
    }
    bool is_new = keys->slots[at] == 0;
    keys->slots[at] = key;
    keys->count += is_new;
    return is_new;
}

bool consumer_keys_add(struct consumer_keys *keys, uint32_t key)
{
    if (2 * keys->count >= keys->room) {
        struct consumer_keys larger = {.room = keys->room == 0 ? KEYS_ROOM_MIN : 4 * keys->room};
        larger.slots = mem_alloc_array(larger.room, sizeof(*larger.slots));
        for (size_t i = 0; i < keys->room; i++) {
            if (keys->slots[i] != 0) {
                keys_insert(&larger, keys->slots[i]);
            }
        }
        mem_free(keys->slots);
        *keys = larger;
    }
    return keys_insert(keys, key);
}

bool consumer_is_exhausted(const struct consumer *consumer, const struct consumer_entry *entry)
{
    uint64_t most = consumer->config.max_deliver;
    return entry->state == CONSUMER_TERMINATED || (most > 0 && entry->deliveries >= most);
}

uint64_t consumer_window(const struct consumer *consumer)
{
    uint64_t asked = consumer->config.max_ack_pending;
    return asked == 0 || asked > CONSUMER_PENDING_MAX ? CONSUMER_PENDING_MAX : asked;
}

struct consumer_position consumer_floor(const struct consumer *consumer,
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

void consumer_judge_init(struct consumer_judge *judge, struct table_txn *txn,
                         const struct stream *stream, const struct consumer *consumer,
                         clk_ms now_ms)
{
    judge->txn = txn;
    judge->stream = stream;
    judge->consumer = consumer;
    judge->now_ms = now_ms;
    judge->keys = (struct consumer_keys){0};
    judge->live_seq = 0;
}

void consumer_judge_done(struct consumer_judge *judge)
{
    mem_free(judge->keys.slots);
}

static bool may_have_holes(const struct consumer_judge *judge)
{
    return judge->consumer->erased != judge->stream->erased;
}

bool consumer_judge_minds(const struct consumer_judge *judge, const struct consumer_head *head)
{
    return head->due_ms <= judge->now_ms || head->first_seq < judge->stream->first ||
           may_have_holes(judge) || judge->consumer->config.key_tokens != 0;
}

/* Checks whether message `seq` is still in the stream. Calls must use increasing sequence numbers,
 * so that neighboring messages share one row lookup. */
static enum err is_still_stored(struct consumer_judge *judge, uint64_t seq, bool *ret_stored)
{
    if (judge->live_seq == 0 || (seq > judge->live_seq && seq - judge->live_seq > STREAM_RANGE)) {
        stream_cursor_init(&judge->cursor, judge->txn, judge->stream,
                           &(struct stream_choice){.from = seq});
    }
    while (judge->live_seq < seq) {
        struct stream_item item;
        enum err err = stream_cursor_next(&judge->cursor, &item);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        judge->live_seq = err == ERR_OK ? item.sequence : UINT64_MAX;
    }
    *ret_stored = judge->live_seq == seq;
    return ERR_OK;
}

enum err consumer_judge(struct consumer_judge *judge, const struct consumer_entry *entry,
                        enum consumer_fate *ret_fate)
{
    const struct consumer_config *config = &judge->consumer->config;
    bool is_held = entry->state == CONSUMER_HELD;
    bool is_due = !is_held && entry->due_ms <= judge->now_ms;
    bool is_stored = entry->seq >= judge->stream->first;
    /* Always look up a message that is due: a change of filters may have caused its removal from
     * the stream. */
    if (is_stored && (is_due || may_have_holes(judge))) {
        TRY(is_still_stored(judge, entry->seq, &is_stored));
    }
    bool is_over = is_due && consumer_is_exhausted(judge->consumer, entry);
    if (!is_stored || (is_over && config->dead == CONSUMER_DEAD_NONE)) {
        *ret_fate = is_stored ? CONSUMER_FATE_GIVE_UP : CONSUMER_FATE_GONE;
        return ERR_OK;
    }
    bool is_first = entry->key != 0 && consumer_keys_add(&judge->keys, entry->key);
    if (is_held) {
        *ret_fate = is_first ? CONSUMER_FATE_RELEASE : CONSUMER_FATE_STAY_HELD;
    } else if (is_due) {
        *ret_fate = is_over ? CONSUMER_FATE_BURY : CONSUMER_FATE_AGAIN;
    } else {
        *ret_fate = CONSUMER_FATE_WAIT;
    }
    return ERR_OK;
}

struct surveying {
    struct consumer_judge judge;
    struct consumer_survey survey;
    struct consumer_position first; /* the oldest pending message; seq is 0 until one is found */
    struct consumer_page page;
};

static void survey_oldest(struct surveying *s, uint64_t seq, uint64_t consumer_seq)
{
    if (s->first.seq == 0) {
        s->first = (struct consumer_position){.consumer_seq = consumer_seq, .seq = seq};
    }
}

static void survey_entry(struct surveying *s, const struct consumer_entry *entry,
                         enum consumer_fate fate)
{
    struct consumer_outlook *outlook = &s->survey.outlook;
    if (fate == CONSUMER_FATE_GONE) {
        s->survey.has_gone = true;
        return;
    }
    if (fate == CONSUMER_FATE_GIVE_UP) {
        outlook->can_give_up = true;
        return;
    }
    survey_oldest(s, entry->seq, entry->first_consumer_seq);
    outlook->held += entry->state == CONSUMER_HELD;
    outlook->ack_pending += entry->state != CONSUMER_HELD;
    outlook->redelivered += entry->deliveries > 1;
    outlook->can_bury |= fate == CONSUMER_FATE_BURY;
    s->survey.has_again |= fate == CONSUMER_FATE_AGAIN;
    s->survey.has_release |= fate == CONSUMER_FATE_RELEASE;
    if (fate == CONSUMER_FATE_WAIT && entry->due_ms < outlook->due_ms) {
        outlook->due_ms = entry->due_ms;
    }
}

static enum err survey_page(struct surveying *s, const struct consumer_head *head)
{
    if (!consumer_judge_minds(&s->judge, head)) {
        struct consumer_outlook *outlook = &s->survey.outlook;
        survey_oldest(s, head->first_seq, head->first_consumer_seq);
        outlook->ack_pending += head->count;
        outlook->redelivered += head->redelivered;
        outlook->due_ms = head->due_ms < outlook->due_ms ? head->due_ms : outlook->due_ms;
        return ERR_OK;
    }
    TRY(consumer_page_read(head, &s->page));
    for (uint32_t i = 0; i < s->page.count; i++) {
        enum consumer_fate fate;
        TRY(consumer_judge(&s->judge, &s->page.entries[i], &fate));
        survey_entry(s, &s->page.entries[i], fate);
    }
    return ERR_OK;
}

enum err consumer_survey(struct table_txn *txn, const struct stream *stream,
                         const struct consumer *consumer, clk_ms now_ms, uint64_t effort_max,
                         struct consumer_survey *ret_survey)
{
    struct surveying s;
    s.survey = (struct consumer_survey){.outlook.due_ms = CLK_NEVER};
    s.first = (struct consumer_position){0};
    consumer_judge_init(&s.judge, txn, stream, consumer, now_ms);
    struct consumer_head head;
    enum err err = consumer_head_seek(txn, consumer, 0, &head);
    while (err == ERR_OK) {
        s.survey.effort +=
            CONSUMER_ROW_EFFORT + (consumer_judge_minds(&s.judge, &head) ? head.count : 0);
        err = s.survey.effort <= effort_max ? survey_page(&s, &head) : ERR_INCOMPLETE;
        if (err == ERR_OK) {
            err = consumer_head_next(txn, consumer, &head);
        }
    }
    consumer_judge_done(&s.judge);
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    struct consumer_outlook *outlook = &s.survey.outlook;
    outlook->first = s.first.seq;
    outlook->floor = consumer_floor(consumer, s.first.seq == 0 ? NULL : &s.first, now_ms);
    outlook->floor.time_ms = consumer->floor.time_ms;
    bool has_room = outlook->ack_pending < consumer_window(consumer);
    outlook->is_full = !has_room || outlook->held >= CONSUMER_HELD_MAX;
    outlook->can_deliver = s.survey.has_again || (s.survey.has_release && has_room);
    *ret_survey = s.survey;
    return ERR_OK;
}

enum err consumer_look(struct table_txn *view, const struct consumer *consumer, clk_ms now_ms,
                       struct consumer_outlook *ret_outlook)
{
    struct stream stream;
    struct consumer_survey survey;
    TRY(stream_get(view, consumer->stream, &stream));
    TRY(consumer_survey(view, &stream, consumer, now_ms, UINT64_MAX, &survey));
    enum err err = ERR_OK;
    if (!survey.outlook.can_deliver && !survey.outlook.is_full &&
        consumer->delivered.seq < stream.last) {
        struct stream_cursor search;
        struct stream_item item;
        consumer_search(&search, view, &stream, consumer, consumer->delivered.seq, 0);
        search.effort = LOOK_ROWS;
        err = stream_cursor_next(&search, &item);
        if (err != ERR_OK && err != ERR_INCOMPLETE && err != ERR_NOT_FOUND) {
            return err;
        }
        survey.outlook.can_deliver = err != ERR_NOT_FOUND;
    }
    *ret_outlook = survey.outlook;
    return ERR_OK;
}

enum err consumer_next_time(struct table_txn *view, const struct consumer *consumer, uint64_t after,
                            uint64_t *ret_time_ns)
{
    struct stream stream;
    struct stream_cursor search;
    struct stream_item item;
    TRY(stream_get(view, consumer->stream, &stream));
    consumer_search(&search, view, &stream, consumer, after, 0);
    TRY(stream_cursor_next(&search, &item));
    *ret_time_ns = item.time_ns;
    return ERR_OK;
}

static struct consumer_pending pending_of(const struct consumer *consumer,
                                          const struct consumer_entry *entry)
{
    return (struct consumer_pending){.seq = entry->seq,
                                     .consumer_seq = entry->consumer_seq,
                                     .deliveries = entry->deliveries,
                                     .due_ms = entry->due_ms,
                                     .is_last = consumer_is_exhausted(consumer, entry),
                                     .cause = entry->state == CONSUMER_TERMINATED
                                                  ? CONSUMER_CAUSE_TERMINATED
                                                  : CONSUMER_CAUSE_MAX_DELIVER};
}

enum err consumer_pending_get(struct table_txn *view, const struct consumer *consumer, uint64_t seq,
                              struct consumer_pending *ret_pending)
{
    struct stream stream;
    struct stream_item item;
    struct consumer_entry *entry;
    struct consumer_page page;
    page.count = 0;
    TRY(consumer_page_find(view, NULL, consumer, &page, seq, &entry));
    if (entry->state == CONSUMER_HELD) {
        return ERR_NOT_FOUND;
    }
    TRY(stream_get(view, consumer->stream, &stream));
    TRY(stream_item_get(view, &stream, seq, &item));
    *ret_pending = pending_of(consumer, entry);
    return ERR_OK;
}

/* Finds the page's first message after `after` that is waiting to be dead-lettered. Returns
 * ERR_NOT_FOUND if there is none. */
static enum err dying_in_page(struct consumer_judge *judge, const struct consumer_head *head,
                              uint64_t after, struct consumer_pending *ret_pending)
{
    if (head->due_ms > judge->now_ms) {
        return ERR_NOT_FOUND;
    }
    struct consumer_page page;
    enum err err = consumer_page_read(head, &page);
    for (uint32_t i = 0; err == ERR_OK && i < page.count; i++) {
        enum consumer_fate fate = CONSUMER_FATE_WAIT;
        if (page.entries[i].seq > after) {
            err = consumer_judge(judge, &page.entries[i], &fate);
        }
        if (fate == CONSUMER_FATE_BURY) {
            *ret_pending = pending_of(judge->consumer, &page.entries[i]);
            return ERR_OK;
        }
    }
    return err == ERR_OK ? ERR_NOT_FOUND : err;
}

enum err consumer_dying(struct table_txn *view, const struct consumer *consumer, clk_ms now_ms,
                        uint64_t after, struct consumer_pending *ret_pending)
{
    struct stream stream = {0};
    struct consumer_head head;
    struct consumer_judge judge;
    consumer_judge_init(&judge, view, &stream, consumer, now_ms);
    enum err err = stream_get(view, consumer->stream, &stream);
    if (err == ERR_OK) {
        err = consumer_head_seek(view, consumer, after + 1, &head);
    }
    while (err == ERR_OK) {
        err = dying_in_page(&judge, &head, after, ret_pending);
        if (err != ERR_NOT_FOUND) {
            break;
        }
        err = consumer_head_next(view, consumer, &head);
    }
    consumer_judge_done(&judge);
    return err;
}
