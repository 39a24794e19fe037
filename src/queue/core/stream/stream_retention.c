/* Removes messages from streams: a single message, all messages, messages over a limit, and
 * messages that consumers are done with. */
#include "stream/stream_priv.h"

enum {
    /* Per-message overhead that JetStream's file and memory storage count in addition to subject,
     * headers and data. */
    WEIGHT_IN_FILES = 30,
    WEIGHT_OF_HEADERS = 4,
    WEIGHT_IN_MEMORY = 16,
    EFFORT_OF_ASKING = 4, /* cost of calling the `needs` hook, on top of what the hook charges */
    ASKING_EFFORT_MAX = 4 * STREAM_INTEREST_EFFORT,
    FEW_RANGES = 2,
    /* Up to this many messages are faster to remove one by one than by starting a new generation of
     * rows. */
    FEW_MESSAGES = 8
};

uint64_t stream_weight(const struct stream_open *open, uint32_t size)
{
    uint64_t own = size / 2 - STREAM_STORED_HEAD;
    return open->config.in_memory
               ? own + WEIGHT_IN_MEMORY
               : own + WEIGHT_IN_FILES + (uint64_t)(size % 2) * WEIGHT_OF_HEADERS;
}

uint32_t stream_heads_wanted(const struct stream_open *open)
{
    return (uint32_t)min_u64(open->config.max_per_subject, STREAM_HEADS - 1) + 1;
}

/* ---- removing one message -------------------------------------------------------------------- */

/* True if a search may read another range row. Every search may read FEW_RANGES rows; beyond that,
 * all searches in a Raft entry share one budget. *before holds the entry's remaining budget at the
 * previous call, and is updated. */
static bool may_search_on(struct stream_work *work, uint32_t ranges, int64_t *before)
{
    work->for_searches += *before - work->effort;
    *before = work->effort;
    return ranges < FEW_RANGES || work->for_searches < STREAM_SEARCH_EFFORT;
}

enum err stream_oldest_of(struct stream_open *open, struct stream_held *held,
                          uint64_t *ret_sequence)
{
    struct stream_topic *topic = &held->topic;
    uint64_t wanted = topic->head_count > 0 ? 0 : stream_heads_wanted(open);
    int64_t effort = open->work->effort;
    uint32_t ranges = 0;
    while (topic->head_count < min_u64(wanted, topic->messages) &&
           may_search_on(open->work, ranges, &effort)) {
        struct stream_item item = {.sequence = topic->last, .subject = topic->number};
        uint64_t from = max_u64(topic->rest, open->row.stream.first);
        bool only_the_last = topic->head_count + 1 == topic->messages;
        enum err err = only_the_last ? ERR_OK : stream_next_live(open, from, &item);
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
        }
        topic->rest = item.sequence + 1;
        ranges += topic->rest / STREAM_RANGE != from / STREAM_RANGE;
        if (item.subject == topic->number) {
            topic->heads[topic->head_count++] = item.sequence;
        }
    }
    if (topic->head_count == 0) {
        return ERR_INCOMPLETE;
    }
    *ret_sequence = topic->heads[0];
    return ERR_OK;
}

/* Searches one range row backwards: the row with the last live message below *below. Lowers *below
 * to the subject's last message in that row. If there is none, lowers *below to the start of the
 * range and returns ERR_INCOMPLETE. */
static enum err search_back(struct stream_open *open, uint32_t subject, uint64_t *below)
{
    struct stream_slot *slot = NULL;
    enum err err =
        *below == 0 ? ERR_NOT_FOUND : stream_slot_up_to(open, (*below - 1) / STREAM_RANGE, &slot);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    uint64_t begin = slot->range.number * STREAM_RANGE;
    for (uint64_t at = min_u64(*below - begin, STREAM_RANGE); at-- > 0;) {
        if (stream_range_has(&slot->range, at) && slot->range.subjects[at] == subject) {
            *below = begin + at;
            return ERR_OK;
        }
    }
    *below = begin;
    return ERR_INCOMPLETE;
}

/* Finds the subject's second-to-last message, which must exist. Remembers the longest interval
 * found without a message of the subject. Otherwise, if a few old messages stay while new messages
 * come and go, each removal would scan the backlog of other subjects again. */
static enum err find_before_last(struct stream_open *open, struct stream_topic *topic,
                                 bool may_stop, uint64_t *ret_sequence)
{
    uint64_t below = topic->last;
    int64_t effort = open->work->effort;
    enum err err = ERR_INCOMPLETE;
    for (uint32_t ranges = 0; err == ERR_INCOMPLETE; ranges++) {
        below = below > topic->gap_from && below <= topic->gap_to ? topic->gap_from + 1 : below;
        if (may_stop && !may_search_on(open->work, ranges, &effort) && below > 0) {
            topic->gap_from = below - 1;
            topic->gap_to = topic->last;
            return ERR_INCOMPLETE;
        }
        err = search_back(open, topic->number, &below);
    }
    bool is_of_use = topic->gap_to > max_u64(topic->rest, open->row.stream.first);
    if (topic->last - below > (is_of_use ? topic->gap_to - topic->gap_from : STREAM_RANGE)) {
        topic->gap_from = below;
        topic->gap_to = topic->last;
    }
    *ret_sequence = below;
    return err;
}

enum err stream_prepare_removal(struct stream_open *open, const struct stream_item *item)
{
    struct stream_held *held = NULL;
    uint64_t before = 0;
    TRY(stream_make_room(open->work));
    TRY(stream_held_by_number(open, item->subject, &held));
    if (item->sequence != held->topic.last || held->topic.head_count + 1 >= held->topic.messages) {
        return ERR_OK;
    }
    stream_note(open, 0);
    TRY(stream_held_change(open, held));
    return find_before_last(open, &held->topic, true, &before);
}

/* Updates state->last after the subject's last message was removed while others remain. Any search
 * here repeats the search already done by stream_prepare_removal. */
static enum err find_last_of(struct stream_open *open, struct stream_topic *topic)
{
    if (topic->head_count == topic->messages) {
        topic->last = topic->heads[topic->head_count - 1];
        return ERR_OK;
    }
    return find_before_last(open, topic, false, &topic->last);
}

static enum err leave_topic(struct stream_open *open, struct stream_topic *topic, uint64_t sequence)
{
    uint32_t at = 0;
    while (at < topic->head_count && topic->heads[at] != sequence) {
        at++;
    }
    if (at < topic->head_count) {
        topic->head_count--;
        memmove(&topic->heads[at], &topic->heads[at + 1],
                (topic->head_count - at) * sizeof(topic->heads[0]));
    } else if (sequence == topic->rest || sequence < open->row.stream.first) {
        topic->rest = sequence + 1;
    }
    if (--topic->messages == 0) {
        topic->last = topic->floor = 0;
        open->row.stream.subjects--;
        return ERR_OK;
    }
    return sequence == topic->last ? find_last_of(open, topic) : ERR_OK;
}

static enum err find_first(struct stream_open *open)
{
    struct stream *stream = &open->row.stream;
    struct stream_item item = {.sequence = stream->last + 1};
    enum err err = stream->messages > 0 ? stream_next_live(open, stream->first, &item) : ERR_OK;
    stream->first = item.sequence;
    stream->first_ns = item.time_ns;
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

static enum err remove_of(struct stream_open *open, struct stream_held *held, uint64_t sequence,
                          bool by_consumers)
{
    struct stream *stream = &open->row.stream;
    uint32_t size = 0;
    TRY(stream_held_change(open, held));
    TRY(stream_slot_clear(open, sequence, &size));
    stream_note(open, STREAM_CHANGE_REMOVED);
    open->work->effort--;
    stream->messages--;
    stream->bytes -= stream_weight(open, size);
    if (sequence == stream->first) {
        stream->cut += !by_consumers;
        TRY(find_first(open));
    } else if (!by_consumers) {
        stream->erased++;
    }
    return leave_topic(open, &held->topic, sequence);
}

enum err stream_remove(struct stream_open *open, const struct stream_item *item, bool by_consumers)
{
    struct stream_held *held = NULL;
    TRY(stream_make_room(open->work));
    TRY(stream_held_by_number(open, item->subject, &held));
    return remove_of(open, held, item->sequence, by_consumers);
}

static enum err remove_first(struct stream_open *open)
{
    struct stream_item item;
    enum err err = stream_next_live(open, open->row.stream.first, &item);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    return stream_remove(open, &item, false);
}

enum err stream_remove_all(struct stream_open *open)
{
    struct stream *stream = &open->row.stream;
    if (stream->messages <= FEW_MESSAGES) {
        while (stream->messages > 0) {
            TRY(remove_first(open));
        }
        return ERR_OK;
    }
    struct stream_key key;
    stream_key_own(&key, stream->id, STREAM_OWN_SHELF);
    stream_open_forget(open);
    stream_note(open, STREAM_CHANGE_REMOVED);
    stream->messages = stream->bytes = stream->subjects = stream->first_ns = 0;
    stream->first = stream->last + 1;
    stream->cut++;
    open->row.sweep = open->row.review_to = 0;
    return stream_garbage_add(open->work->a->txn, TABLE_STREAM_PARTS,
                              stream_key_u64(&key, stream->shelf++));
}

void stream_skip_to(struct stream_open *open, uint64_t last)
{
    struct stream *stream = &open->row.stream;
    if (last > stream->last) {
        stream->last = last;
        stream->first = stream->messages > 0 ? stream->first : last + 1;
        stream_note(open, 0);
    }
}

/* ---- limits ---------------------------------------------------------------------------------- */

bool stream_is_over_limits(const struct stream_open *open)
{
    const struct stream *stream = &open->row.stream;
    const struct stream_config *config = &open->config;
    uint64_t now_ns = open->work->now_ns;
    return stream->messages > 0 &&
           ((config->max_messages > 0 && stream->messages > config->max_messages) ||
            (config->max_bytes > 0 && stream->bytes > config->max_bytes) ||
            (config->max_age_ns > 0 && config->marker_ttl_ns == 0 && now_ns > stream->first_ns &&
             now_ns - stream->first_ns >= config->max_age_ns));
}

enum err stream_trim(struct stream_open *open, int64_t least)
{
    for (bool may = true; may && stream_is_over_limits(open);) {
        TRY(remove_first(open));
        may = open->work->effort > least;
    }
    return ERR_OK;
}

enum err stream_trim_subject(struct stream_open *open, struct stream_held *held, int64_t least)
{
    struct stream_topic *topic = &held->topic;
    uint64_t most = open->config.max_per_subject > 0 ? open->config.max_per_subject : UINT64_MAX;
    /* Remove one message regardless of the work budget, unless finding it requires a search. */
    bool may = topic->head_count > 0 || open->work->effort > least;
    while (topic->messages > most || topic->floor > 0) {
        uint64_t oldest = 0;
        enum err err = may ? stream_held_change(open, held) : ERR_INCOMPLETE;
        if (err == ERR_OK) {
            err = stream_oldest_of(open, held, &oldest);
        }
        if (err == ERR_INCOMPLETE) {
            uint64_t sweep = open->row.sweep > 0 ? open->row.sweep : UINT64_MAX;
            open->row.sweep = min_u64(sweep, topic->number);
            return ERR_OK;
        }
        if (err == ERR_OK && (topic->messages > most || oldest < topic->floor)) {
            err = remove_of(open, held, oldest, false);
        } else {
            topic->floor = 0;
        }
        TRY(err);
        may = open->work->effort > least || (topic->messages == 1 && topic->last >= topic->floor);
    }
    return ERR_OK;
}

/* Enforces the per-subject limit on the next subject in the sweep over all subjects. The caller has
 * flushed the stream's rows, and no subject is added during the sweep. */
static enum err sweep_one(struct stream_open *open)
{
    struct stream_key key;
    struct bytes rest = {NULL, 0};
    struct bytes name = {NULL, 0};
    struct stream_held *held = NULL;
    enum err err = stream_make_room(open->work);
    stream_key_shelf(&key, &open->row.stream, STREAM_SHELF_NAME);
    struct bytes from = stream_key_u32(&key, (uint32_t)open->row.sweep);
    if (err == ERR_OK) {
        err = stream_seek(open->work->a->txn, from, STREAM_SHELF_BYTES, &rest, &name);
    }
    open->work->effort -= STREAM_EFFORT_READ;
    if (err == ERR_NOT_FOUND) {
        open->row.sweep = 0;
        return ERR_OK;
    }
    TRY(err);
    if (rest.len != sizeof(uint32_t)) {
        return ERR_CORRUPT;
    }
    uint32_t number = get_u32_be(rest.data);
    open->row.sweep = (uint32_t)(number + 1);
    TRY(stream_held_by_number(open, number, &held));
    return stream_trim_subject(open, held, 0);
}

/* ---- removing messages that consumers are done with ------------------------------------------ */

static enum err ask_if_needed(struct stream_open *open, uint64_t sequence, struct bytes subject,
                              bool *ret_needed)
{
    struct stream_work *work = open->work;
    work->asking = true;
    enum err err = work->hooks->needs(work->self, open, sequence, subject, ret_needed);
    work->asking = false;
    return err;
}

void stream_spend(struct stream_open *open, uint32_t effort)
{
    open->work->effort -= effort;
}

static void review_later(struct stream_open *open, uint64_t from, uint64_t to)
{
    struct stream_row *row = &open->row;
    row->review_from = row->review_to > 0 ? min_u64(row->review_from, from) : from;
    row->review_to = max_u64(row->review_to, to);
    stream_note(open, 0);
}

enum err stream_is_wanted(struct stream_open *open, struct bytes subject, bool may_guess,
                          bool *ret_wanted)
{
    struct stream_work *work = open->work;
    uint64_t sequence = open->row.stream.last + 1;
    if (may_guess && work->for_interest >= STREAM_INTEREST_EFFORT) {
        review_later(open, sequence, sequence);
        *ret_wanted = true;
        return ERR_OK;
    }
    if (work->for_interest >= ASKING_EFFORT_MAX) {
        return ERR_INCOMPLETE;
    }
    int64_t before = work->effort;
    enum err err = ask_if_needed(open, sequence, subject, ret_wanted);
    work->for_interest += before - work->effort;
    return err;
}

/* Removes the message unless a consumer still needs it. Returns ERR_INCOMPLETE if the message must
 * be checked again later. */
static enum err remove_unless_needed(struct stream_open *open, const struct stream_item *item)
{
    struct stream_held *held = NULL;
    bool needed = false;
    TRY(stream_make_room(open->work));
    TRY(stream_held_by_number(open, item->subject, &held));
    TRY(ask_if_needed(open, item->sequence, stream_held_name(held), &needed));
    if (needed) {
        return ERR_OK;
    }
    TRY(stream_prepare_removal(open, item));
    return stream_remove(open, item, true);
}

enum err stream_prepare_release(struct stream_open *open, uint64_t sequence)
{
    struct stream_item item;
    if (open->config.retention != STREAM_WORK_QUEUE) {
        return ERR_OK;
    }
    enum err err = stream_peek(open, sequence, &item, NULL);
    if (err != ERR_OK) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    return stream_prepare_removal(open, &item);
}

enum err stream_release(struct stream_open *open, uint64_t sequence)
{
    struct stream_work *work = open->work;
    struct stream_item item;
    if (open->config.retention == STREAM_LIMITS) {
        return ERR_OK;
    }
    if (open->config.retention == STREAM_INTEREST && work->for_interest >= STREAM_INTEREST_EFFORT) {
        review_later(open, sequence, sequence);
        return ERR_OK;
    }
    int64_t before = work->effort;
    enum err err = stream_peek(open, sequence, &item, NULL);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    if (open->config.retention == STREAM_WORK_QUEUE) {
        return stream_remove(open, &item, true);
    }
    err = remove_unless_needed(open, &item);
    work->for_interest += EFFORT_OF_ASKING + before - work->effort;
    if (err == ERR_INCOMPLETE) {
        review_later(open, sequence, sequence);
        return ERR_OK;
    }
    return err;
}

static enum err review_on(struct stream_open *open)
{
    struct stream_row *row = &open->row;
    enum err err = ERR_OK;
    while (err == ERR_OK && row->review_to > 0 && open->work->effort > 0) {
        struct stream_item item;
        err = stream_next_live(open, row->review_from, &item);
        if (err == ERR_NOT_FOUND || (err == ERR_OK && item.sequence > row->review_to)) {
            row->review_from = row->review_to = 0;
            return ERR_OK;
        }
        if (err == ERR_OK) {
            open->work->effort -= EFFORT_OF_ASKING;
            err = remove_unless_needed(open, &item);
            row->review_from = item.sequence + (err == ERR_OK ? 1 : 0);
            err = err == ERR_INCOMPLETE ? ERR_OK : err;
        }
    }
    return err;
}

enum err stream_review(struct stream_open *open, uint64_t from, uint64_t to)
{
    to = min_u64(to, open->row.stream.last);
    if (open->config.retention == STREAM_LIMITS || from > to || to == 0) {
        return ERR_OK;
    }
    review_later(open, from, to);
    return review_on(open);
}

enum err stream_catch_up(struct stream_open *open)
{
    if (open->row.sweep > 0) {
        TRY(stream_flush(open));
    }
    stream_note(open, 0);
    while (open->row.sweep > 0 && open->work->effort > 0) {
        TRY(sweep_one(open));
    }
    TRY(stream_trim(open, 0));
    if (open->config.marker_ttl_ns > 0) {
        TRY(stream_marker_expire(open));
    }
    return review_on(open);
}
