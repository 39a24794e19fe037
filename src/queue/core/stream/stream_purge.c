/* Applies the removals that clients request: purging messages, deleting one message, and skipping
 * sequence numbers.
 *
 * A full purge takes one step. Any other purge runs until the Raft entry's work budget is used up,
 * and returns its position so that it can be continued. A purge never touches messages published
 * after it began. */
#include "stream/stream_priv.h"
#include "subject/subject.h"

enum {
    STEP_LEAST = 256, /* messages that a purge step may examine even with no work budget left */
    /* cap on the STEP_LEAST allowance across all purges in one Raft entry */
    ENTRY_LEAST = 16 * STEP_LEAST,
    PURGING_BYTES = 64 /* maximum encoded size of a purge's progress, excluding the filter */
};

struct purge_step {
    struct stream_open *open;
    struct stream_purging at;
    bool all_subjects;
    uint32_t only; /* subject number if the filter is a literal subject, otherwise 0 */
    uint32_t looked;
};

static bool may_go_on(const struct purge_step *step)
{
    const struct stream_work *work = step->open->work;
    return (step->looked < STEP_LEAST && work->for_purges < ENTRY_LEAST) || work->effort > 0;
}

static enum err is_purged(struct purge_step *step, uint32_t subject, bool *ret_purged)
{
    struct stream_work *work = step->open->work;
    struct stream_held *held = NULL;
    step->looked++;
    work->for_purges += work->effort <= 0;
    *ret_purged = step->all_subjects || subject == step->only;
    if (step->all_subjects || step->only != 0) {
        work->effort -= step->looked % 8 == 0 ? 1 : 0;
        return ERR_OK;
    }
    work->effort--;
    *ret_purged = false;
    TRY(stream_make_room(work));
    TRY(stream_held_by_number(step->open, subject, &held));
    *ret_purged = subject_matches(step->at.purge.filter, stream_held_name(held));
    return ERR_OK;
}

/* Scans one range row backwards and lowers purge->below past the newest matching messages, which
 * the purge's `keep` option preserves. */
static enum err spare_some(struct purge_step *step)
{
    struct stream_purge *purge = &step->at.purge;
    struct stream_slot *slot = NULL;
    enum err err = stream_slot_up_to(step->open, (purge->below - 1) / STREAM_RANGE, &slot);
    if (err != ERR_OK) {
        purge->below = step->at.from;
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    const struct stream_range *range = &slot->range;
    uint64_t begin = range->number * STREAM_RANGE;
    purge->below = min_u64(purge->below, begin + STREAM_RANGE);
    while (err == ERR_OK && purge->below > begin && purge->keep > 0) {
        uint64_t at = --purge->below - begin;
        bool kept = false;
        err = stream_range_has(range, at) ? is_purged(step, range->subjects[at], &kept) : ERR_OK;
        purge->keep -= kept ? 1 : 0;
    }
    return err;
}

static enum err purge_next(struct purge_step *step)
{
    struct stream_item item;
    bool purged = false;
    enum err err = stream_next_live(step->open, step->at.from, &item);
    if (err != ERR_OK || item.sequence >= step->at.purge.below) {
        step->at.from = step->at.purge.below;
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    step->at.from = item.sequence + 1;
    TRY(is_purged(step, item.subject, &purged));
    step->at.purged += purged ? 1 : 0;
    return purged ? stream_remove(step->open, &item, false) : ERR_OK;
}

/* Narrows a purge of one literal subject to the sequence interval recorded in that subject's
 * row. */
static enum err narrow_to_subject(struct purge_step *step)
{
    struct stream_held *held = NULL;
    TRY(stream_make_room(step->open->work));
    TRY(stream_held_by_name(step->open, step->at.purge.filter, &held));
    const struct stream_topic *topic = &held->topic;
    uint64_t first = topic->head_count > 0 ? topic->heads[0] : topic->rest;
    step->only = topic->number;
    step->at.from = max_u64(step->at.from, first);
    step->at.purge.below = min_u64(step->at.purge.below, topic->last + 1);
    return ERR_OK;
}

static enum err purge_some(struct purge_step *step)
{
    struct stream_purging *at = &step->at;
    const struct stream *stream = &step->open->row.stream;
    step->all_subjects = stream_is_covered(stream, at->purge.filter);
    if (step->all_subjects && at->purge.keep == 0 && at->purge.below > stream->last) {
        at->purged += stream->messages;
        at->from = at->purge.below;
        return stream_remove_all(step->open);
    }
    enum err err = subject_is_literal(at->purge.filter) ? narrow_to_subject(step) : ERR_OK;
    while (err == ERR_OK && at->from < at->purge.below && may_go_on(step)) {
        err = at->purge.keep > 0 ? spare_some(step) : purge_next(step);
    }
    return err;
}

static enum err judge_purge(struct stream_open *open, const struct stream_purging *at,
                            struct stream_result *result)
{
    const struct stream_purge *purge = &at->purge;
    if ((at->from == 0 && purge->below > 0 && purge->keep > 0) ||
        (purge->filter.len > 0 && !subject_is_filter(purge->filter))) {
        return stream_refuse_malformed(result);
    }
    if (open->config.sealed) {
        return stream_refuse_sealed(result);
    }
    if (open->config.deny_purge) {
        return stream_refuse(result, 500, STREAM_E_PURGE_FAILED, "stream purge not permitted");
    }
    if (purge->filter.len + PURGING_BYTES > stream_reply_room(open)) {
        return stream_refuse(result, 503, STREAM_E_UNAVAILABLE, "too many purges at once");
    }
    return ERR_OK;
}

enum err stream_purge_apply(struct stream_open *open, struct bytes body,
                            struct stream_result *result)
{
    struct purge_step step = {.open = open};
    struct stream_purge *purge = &step.at.purge;
    enum err err = stream_purging_decode(body, &step.at) ? judge_purge(open, &step.at, result)
                                                         : stream_refuse_malformed(result);
    if (err != ERR_OK || result->error != 0) {
        return err;
    }
    /* As in JetStream, purging beyond the end of the stream advances its last sequence number. */
    if (purge->filter.len == 0 && purge->below > 0 && purge->below <= STREAM_SEQUENCE_MAX) {
        stream_skip_to(open, purge->below - 1);
    }
    uint64_t end = open->row.stream.last + 1;
    purge->below = purge->below > 0 ? min_u64(purge->below, end) : end;
    step.at.from = max_u64(step.at.from, 1);
    struct writer w = {&open->work->text, purge_some(&step)};
    result->value = step.at.purged;
    result->again = step.at.from < purge->below;
    if (result->again) {
        buf_clear(w.to);
        stream_purging_write(&w, &step.at);
        result->more = buf_bytes(w.to);
    }
    return w.err;
}

enum err stream_judge_erase(struct stream_open *open, uint64_t sequence,
                            struct stream_item *ret_item, struct stream_result *result)
{
    const struct stream *stream = &open->row.stream;
    if (open->config.sealed) {
        return stream_refuse_sealed(result);
    }
    if (open->config.deny_delete) {
        return stream_refuse(result, 500, STREAM_E_DELETE_FAILED, "message delete not permitted");
    }
    bool is_within = sequence != 0 && sequence >= stream->first && sequence <= stream->last;
    /* Clients expect different errors from file storage and memory storage. */
    if (!is_within && !open->config.in_memory) {
        return stream_refuse(result, 500, STREAM_E_DELETE_FAILED,
                             sequence > stream->last ? "stream store EOF" : "no message found");
    }
    enum err err = is_within ? stream_peek(open, sequence, ret_item, NULL) : ERR_NOT_FOUND;
    if (err != ERR_NOT_FOUND) {
        if (err == ERR_OK) {
            err = stream_prepare_removal(open, ret_item);
        }
        result->again = err == ERR_INCOMPLETE;
        return result->again ? ERR_OK : err;
    }
    struct buf *text = &open->work->text;
    buf_clear(text);
    return stream_refuse_printed(
        result, 400, STREAM_E_SEQUENCE_NOT_FOUND, text,
        buf_printf(text, "sequence %llu not found", (unsigned long long)sequence));
}

enum err stream_erase_apply(struct stream_open *open, struct bytes body,
                            struct stream_result *result)
{
    struct reader r = reader_of(body);
    struct stream_item item = {.sequence = read_varint(&r)};
    if (!apply_body_whole(&r)) {
        return stream_refuse_malformed(result);
    }
    TRY(stream_judge_erase(open, item.sequence, &item, result));
    return result->error == 0 && !result->again ? stream_remove(open, &item, false) : ERR_OK;
}

enum err stream_skip_apply(struct stream_open *open, struct bytes body,
                           struct stream_result *result)
{
    struct reader r = reader_of(body);
    uint64_t last = read_varint(&r);
    if (!apply_body_whole(&r) || last > STREAM_SEQUENCE_MAX) {
        return stream_refuse_malformed(result);
    }
    if (open->config.sealed) {
        return stream_refuse_sealed(result);
    }
    if (open->row.own != 0) {
        return stream_refuse_copy(result);
    }
    stream_skip_to(open, last);
    result->value = open->row.stream.last;
    return ERR_OK;
}
