/* Collects the details of STREAM.INFO in steps. Each step reads a newer snapshot of the stream.
 *
 * Between steps, request->progress holds:
 *   stream ID | born | total | has_subjects u8 | next | blobs: the next subject, subjects, gaps */
#include "jetstream_api/js_stream_details.h"

#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_suspend.h"

enum {
    GAP_LOOKUPS = STREAM_STEP_ROWS / 4, /* per step; each covers at least 64 sequence numbers */
    PROGRESS_MAX = 3 * JS_RESPONSE_MAX
};

static enum err read_details_progress(struct js_stream_subjects_and_deleted *details,
                                      struct bytes progress, const struct stream *stream,
                                      struct stream_last_message_search *search)
{
    struct reader r = reader_of(progress);
    if (read_varint(&r) != stream->id || read_varint(&r) != stream->born) {
        return ERR_OK;
    }
    details->total = read_varint(&r);
    details->has_subjects = read_u8(&r) != 0;
    details->next = read_varint(&r);
    const struct bytes subject = read_blob(&r, STREAM_SUBJECT_MAX);
    search->len = (uint32_t)subject.len;
    bytes_copy(search->subject, subject);
    TRY(buf_append(&details->subjects, read_blob(&r, JS_RESPONSE_MAX)));
    return buf_append(&details->gaps, read_blob(&r, JS_RESPONSE_MAX));
}

static void schedule_next_details_step(const struct js_stream_subjects_and_deleted *details,
                                       const struct js_request *request,
                                       const struct stream *stream,
                                       const struct stream_last_message_search *search)
{
    struct buf progress;
    buf_init(&progress, PROGRESS_MAX);
    struct writer w = writer_of(&progress);
    write_varint(&w, stream->id);
    write_varint(&w, stream->born);
    write_varint(&w, details->total);
    write_u8(&w, details->has_subjects);
    write_varint(&w, details->next);
    write_blob(&w, bytes_of(search->subject, search->len));
    write_blob(&w, buf_bytes(&details->subjects));
    write_blob(&w, buf_bytes(&details->gaps));
    CHECK_OK(w.err);
    struct js_request next = *request;
    next.progress = buf_bytes(&progress);
    js_forward_by_stream_name(&next);
    buf_done(&progress);
}

static enum err collect_subject(void *context, const struct stream_subject_info *subject)
{
    struct js_stream_subjects_and_deleted *details = context;
    struct writer w = writer_of(&details->subjects);
    if (details->total >= details->offset && details->total - details->offset < JS_SUBJECTS_PAGE) {
        write_blob(&w, subject->name);
        write_varint(&w, subject->messages);
    }
    details->total++;
    return w.err;
}

/* Records the gap before a live message, if there is one. */
static void record_deleted_seqs_before(struct js_stream_subjects_and_deleted *details,
                                       struct writer *w, uint64_t sequence)
{
    if (sequence > details->next) {
        write_varint(w, details->next);
        write_varint(w, sequence - details->next);
    }
    details->next = sequence + 1;
}

static enum err collect_deleted_seq_ranges(struct js_stream_subjects_and_deleted *details,
                                           struct table_txn *txn, const struct stream *stream)
{
    struct writer w = writer_of(&details->gaps);
    details->next = max_u64(details->next, stream->first);
    for (uint32_t i = 0; i < GAP_LOOKUPS && w.err == ERR_OK; i++) {
        uint64_t first = 0;
        uint64_t mask = 0;
        const enum err err = stream_next_live_mask(txn, stream, details->next, &first, &mask);
        if (err == ERR_NOT_FOUND) {
            record_deleted_seqs_before(details, &w, stream->last + 1);
            return w.err;
        }
        TRY(err);
        for (; mask != 0; mask &= mask - 1) {
            record_deleted_seqs_before(details, &w, first + (uint64_t)__builtin_ctzll(mask));
        }
    }
    TRY(w.err);
    return ERR_INCOMPLETE;
}

static bool should_list_deleted(const struct js_stream_subjects_and_deleted *details,
                                const struct stream *stream)
{
    return details->lists_deleted && stream->messages > 0 &&
           stream->last - stream->first >= stream->messages;
}

bool js_collect_subjects_and_deleted(struct js_stream_subjects_and_deleted *details,
                                     const struct js_request *request, const struct stream *stream)
{
    struct stream_last_message_search search = {.rows = STREAM_STEP_ROWS};
    buf_init(&details->subjects, JS_RESPONSE_MAX);
    buf_init(&details->gaps, JS_RESPONSE_MAX);
    enum err err = read_details_progress(details, request->progress, stream, &search);
    if (err == ERR_OK && details->filter.len > 0 && !details->has_subjects) {
        err = stream_subject_scan_step(request->txn, stream, details->filter, &search,
                                       collect_subject, details);
        details->has_subjects = err == ERR_OK;
    }
    if (err == ERR_OK && should_list_deleted(details, stream)) {
        err = collect_deleted_seq_ranges(details, request->txn, stream);
    }
    if (err == ERR_INCOMPLETE && loop_now(request->edge->loop) < request->until) {
        schedule_next_details_step(details, request, stream, &search);
    } else if (err == ERR_FULL) {
        js_reject(request, JS_ERR_NO_RESOURCES, "the response is too large");
    } else if (err != ERR_OK) {
        js_reject_with_err(request, err);
    }
    return err == ERR_OK;
}

void js_out_subjects_and_deleted(struct json_out *out,
                                 const struct js_stream_subjects_and_deleted *details,
                                 const struct stream *stream)
{
    if (details->subjects.len > 0) {
        json_out_field_object(out, "subjects");
        for (struct reader r = reader_of(buf_bytes(&details->subjects)); reader_left(&r) > 0;) {
            json_out_key_bytes(out, read_blob(&r, STREAM_SUBJECT_MAX));
            json_out_u64(out, read_varint(&r));
        }
        json_out_object_end(out);
    }
    if (!should_list_deleted(details, stream)) {
        return;
    }
    json_out_field_array(out, "deleted");
    for (struct reader r = reader_of(buf_bytes(&details->gaps)); reader_left(&r) > 0;) {
        const uint64_t first = read_varint(&r);
        const uint64_t end = first + read_varint(&r);
        for (uint64_t at = max_u64(first, stream->first); at < end && out->err == ERR_OK; at++) {
            json_out_u64(out, at);
        }
    }
    json_out_array_end(out);
}

void js_subjects_and_deleted_done(struct js_stream_subjects_and_deleted *details)
{
    buf_done(&details->subjects);
    buf_done(&details->gaps);
}
