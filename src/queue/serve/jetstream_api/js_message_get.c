/* Fetches messages of a stream, for STREAM.MSG.GET and for DIRECT.GET, which key-value buckets
 * are read with. A direct get may request a batch (NATS ADR-31). Both run on the stream's home edge
 * after a linearizable read, so they see all acknowledged writes. */
#include "jetstream_api/js_streams.h"
#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_suspend.h"
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"
#include "payloads/payloads.h"
#include "subject/subject.h"

#include <stdlib.h>

enum {
    BATCH_BYTES_MAX = 8 * 1024 * 1024, /* the highest and default max_bytes */
    BATCH_COUNT_ROWS = 4 * STREAM_STEP_ROWS,
    MULTI_LAST_ROWS = 8 * STREAM_STEP_ROWS /* the rows that one search for multi_last may read */
};

enum message_get_error {
    GET_OK,
    GET_EMPTY,
    GET_MALFORMED,
    GET_BAD,
    GET_NO_MESSAGE,
    GET_NO_RESULTS,
    GET_TOO_MANY
};

/* clang-format off */
static const struct {
    enum js_error error;
    unsigned status;
    const char *text;
} GET_ERRORS[] = {
    [GET_EMPTY]      = {JS_ERR_BAD_REQUEST,  408, "Empty Request"},
    [GET_MALFORMED]  = {JS_ERR_INVALID_JSON, 408, "Malformed Request"},
    [GET_BAD]        = {JS_ERR_BAD_REQUEST,  408, "Bad Request"},
    [GET_NO_MESSAGE] = {JS_ERR_NO_MESSAGE,   404, "Message Not Found"},
    [GET_NO_RESULTS] = {JS_ERR_NO_MESSAGE,   404, "No Results"},
    [GET_TOO_MANY]   = {JS_ERR_BAD_REQUEST,  413, "Too Many Results"},
};

/* clang-format on */

struct message_selector {
    uint64_t sequence;
    struct bytes last_of;
    struct bytes next_of;
    uint64_t start_time_ns;
    uint64_t batch;
    uint64_t max_bytes;
    const json_t *multi_last; /* an array of valid filters that is not empty, or NULL */
    uint64_t up_to_sequence;
    uint64_t up_to_time_ns;
};

/* How far a batch has come. Between two reads, this is the request's `progress`. */
struct batch_progress {
    uint64_t stream;
    uint64_t next; /* the sequence number at which the search continues */
    uint64_t last; /* of the last message sent; 0 if there is none */
    uint64_t messages_left;
    uint64_t bytes_left;
    uint64_t pending; /* matching messages that have not been sent */
    uint64_t up_to;   /* the highest sequence number of a multi_last request; otherwise 0 */
};

struct batch_read {
    struct batch_progress progress;
    struct payloads_read_item items[PAYLOADS_READ_MAX];
    uint64_t times_ns[PAYLOADS_READ_MAX];
};

struct pending_message_get {
    struct list link; /* in edge->gets */
    struct js_suspended_request *suspended;
    uint64_t time_ns;
    struct payloads_read_item item;
    struct payloads_read read;
    struct batch_read *batch; /* replaces `item` and `time_ns`; NULL for a single message */
};

static uint64_t batch_bytes_max(const struct message_selector *selector)
{
    return selector->max_bytes > 0 ? min_u64(selector->max_bytes, BATCH_BYTES_MAX)
                                   : BATCH_BYTES_MAX;
}

static bool is_direct_get(const struct js_request *request)
{
    return request->route->type == NULL;
}

static void reject_message_get(const struct js_request *request, enum message_get_error fault)
{
    if (!is_direct_get(request)) {
        js_reject(request, GET_ERRORS[fault].error, NULL);
        return;
    }
    struct buf *block = js_cleared_scratch_buffer(request->edge);
    struct writer w = writer_of(block);
    natsmsg_header_begin(&w, GET_ERRORS[fault].status, GET_ERRORS[fault].text);
    natsmsg_header_end(&w);
    js_respond_raw(request, buf_bytes(block), bytes_of(NULL, 0));
}

static void write_batch_headers(struct writer *w, const struct batch_progress *progress)
{
    natsmsg_header_write_number(w, BYTES_LITERAL("Nats-Num-Pending"), progress->pending);
    natsmsg_header_write_number(w, BYTES_LITERAL("Nats-Last-Sequence"), progress->last);
}

static void respond_direct_get(const struct pending_message_get *get,
                               const struct stream_message *message)
{
    const struct js_request *request = get->suspended->request;
    char time[JS_TIME_MAX];
    struct buf *block = js_cleared_scratch_buffer(request->edge);
    struct writer w = writer_of(block);
    struct natsmsg_header_pair field;
    natsmsg_header_begin(&w, 0, "");
    /* A republished message already has these headers, and clients use the first occurrence, so
     * drop the old values. */
    for (size_t at = 0; natsmsg_header_next_field(message->headers, &at, &field);) {
        if (!bytes_eq_str(field.name, "Nats-Stream") && !bytes_eq_str(field.name, "Nats-Subject") &&
            !bytes_eq_str(field.name, "Nats-Sequence") &&
            (get->batch == NULL || !bytes_eq_str(field.name, "Nats-Last-Sequence")) &&
            !bytes_eq_str(field.name, "Nats-Time-Stamp")) {
            natsmsg_header_write_field(&w, field.name, field.value);
        }
    }
    natsmsg_header_write_field(&w, BYTES_LITERAL("Nats-Stream"), request->stream_name);
    natsmsg_header_write_field(&w, BYTES_LITERAL("Nats-Subject"), message->subject);
    natsmsg_header_write_number(&w, BYTES_LITERAL("Nats-Sequence"), get->item.seq);
    natsmsg_header_write_field(&w, BYTES_LITERAL("Nats-Time-Stamp"),
                               js_format_time(get->time_ns, time));
    if (get->batch != NULL) {
        write_batch_headers(&w, &get->batch->progress);
    }
    natsmsg_header_end(&w);
    js_respond_raw(request, buf_bytes(block), message->data);
}

static void respond_stored_message(const struct pending_message_get *get,
                                   const struct stream_message *message)
{
    struct json_out *out = js_response_begin(get->suspended->request);
    json_out_field_object(out, "message");
    json_out_field_bytes(out, "subject", message->subject);
    json_out_field_u64(out, "seq", get->item.seq);
    if (message->headers.len > 0) {
        json_out_field_base64(out, "hdrs", message->headers);
    }
    if (message->data.len > 0) {
        json_out_field_base64(out, "data", message->data);
    }
    js_out_time(out, "time", get->time_ns);
    json_out_object_end(out);
    js_response_end(get->suspended->request);
}

static void free_message_get(struct pending_message_get *get)
{
    payloads_read_end(&get->read);
    list_remove(&get->link);
    js_suspended_request_free(get->suspended);
    mem_free(get->batch);
    mem_free(get);
}

static void on_payload_read(struct payloads_read *read)
{
    struct pending_message_get *get = CONTAINER_OF(read, struct pending_message_get, read);
    const struct js_request *request = get->suspended->request;
    struct stream_message message;
    if (get->item.err == ERR_NOT_FOUND && loop_now(request->edge->loop) < request->until) {
        /* retry: a newer message may have replaced the deleted one */
        js_forward_by_stream_name(request);
    } else if (get->item.err != ERR_OK || !stream_message_decode(get->item.message, &message)) {
        js_reject(request, JS_ERR_UNAVAILABLE, NULL);
    } else if (is_direct_get(request)) {
        respond_direct_get(get, &message);
    } else {
        respond_stored_message(get, &message);
    }
    free_message_get(get);
}

/* Restores the state of a filtered search, which runs in steps so that other clients are served in
 * between. The layout of `progress` is:
 *   stream ID | born | the sequence to resume at, or the highest found so far | the next subject */
static void decode_search_progress(struct bytes progress, const struct stream *stream,
                                   struct stream_last_message_search *search)
{
    struct reader r = reader_of(progress);
    bool continues = read_u64(&r) == stream->id && read_u64(&r) == stream->born;
    search->found = continues ? read_u64(&r) : 0;
    search->len = continues ? (uint32_t)reader_left(&r) : 0;
    search->rows = STREAM_STEP_ROWS;
    if (search->len > 0) {
        memcpy(search->subject, reader_take(&r, search->len), search->len);
    }
}

static void schedule_next_search_step(const struct js_request *request, const struct stream *stream,
                                      const struct stream_last_message_search *search)
{
    uint8_t buffer[3 * sizeof(uint64_t) + STREAM_SUBJECT_MAX];
    put_u64(buffer, stream->id);
    put_u64(buffer + 8, stream->born);
    put_u64(buffer + 16, search->found);
    memcpy(buffer + 24, search->subject, search->len);
    struct js_request next = *request;
    next.progress = bytes_of(buffer, 24 + search->len);
    js_forward_by_stream_name(&next);
}

/* Finds the requested message. Returns ERR_INCOMPLETE if another step is needed; `search` then
 * holds the position to resume at. */
static enum err find_selected_message(struct table_txn *txn, const struct stream *stream,
                                      const struct message_selector *selector,
                                      struct stream_last_message_search *search,
                                      struct stream_msg_meta *ret_item)
{
    if (selector->next_of.len > 0) {
        struct stream_cursor cursor;
        const struct stream_message_filter choice = {
            .filters = selector->next_of,
            .from = search->found > 0 ? search->found : selector->sequence};
        stream_cursor_init(&cursor, txn, stream, &choice);
        cursor.budget = search->rows;
        enum err err = stream_cursor_next(&cursor, ret_item);
        search->found = cursor.next;
        return err;
    }
    return selector->last_of.len > 0
               ? stream_get_last_msg(txn, stream, selector->last_of, search, ret_item)
               : stream_msg_meta_get(txn, stream, selector->sequence, ret_item);
}

static void fetch_selected_message(const struct js_request *request,
                                   const struct message_selector *selector)
{
    struct js_thread_state *edge = request->edge;
    struct bytes filter = selector->next_of.len > 0 ? selector->next_of : selector->last_of;
    struct stream stream;
    struct stream_msg_meta item;
    struct stream_last_message_search search;
    enum err err =
        filter.len == 0 || (subject_is_filter(filter) && filter.len <= STREAM_SUBJECT_MAX)
            ? stream_get(request->txn, request->stream->id, &stream)
            : ERR_NOT_FOUND;
    if (err == ERR_OK) {
        decode_search_progress(request->progress, &stream, &search);
        err = find_selected_message(request->txn, &stream, selector, &search, &item);
        if (err == ERR_INCOMPLETE && loop_now(edge->loop) < request->until) {
            schedule_next_search_step(request, &stream, &search);
            return;
        }
    }
    if (err == ERR_NOT_FOUND) {
        reject_message_get(request, GET_NO_MESSAGE);
        return;
    }
    if (err != ERR_OK) {
        js_reject_with_err(request, err);
        return;
    }
    struct js_suspended_request *suspended = js_suspended_request_new(request);
    if (suspended == NULL) {
        return;
    }
    struct pending_message_get *get = mem_alloc(sizeof(*get));
    get->suspended = suspended;
    get->time_ns = js_group_time_to_wall_ns(request->home, item.time_ns);
    get->item.seq = item.sequence;
    get->read = (struct payloads_read){.group = request->stream->group,
                                       .stream = stream.id,
                                       .born = stream.born,
                                       .items = &get->item,
                                       .count = 1,
                                       .done = on_payload_read};
    list_push_back(&edge->gets, &get->link);
    if (payloads_read(edge->node_edge, &get->read)) {
        on_payload_read(&get->read);
    }
}

/* ---- the last messages of several subjects --------------------------------------------------- */

struct subject_last {
    uint64_t sequence;
    uint32_t subject;
};

struct multi_last_search {
    const struct batch_progress *progress;
    struct stream_last_message_search scan;
    uint32_t count;
    struct subject_last found[PAYLOADS_READ_MAX];
};

static enum err add_subject_last(void *context, const struct stream_subject_info *subject)
{
    struct multi_last_search *search = context;
    bool is_skipped =
        subject->last < search->progress->next || subject->first > search->progress->up_to;
    for (uint32_t i = 0; i < search->count && !is_skipped; i++) {
        is_skipped = search->found[i].subject == subject->number;
    }
    if (is_skipped) {
        return ERR_OK;
    }
    if (search->count == COUNT_OF(search->found)) {
        return ERR_FULL;
    }
    search->found[search->count++] = (struct subject_last){subject->last, subject->number};
    return ERR_OK;
}

/* Lowers last->sequence to the subject's last message in the batch's range, or to 0. A cursor only
 * moves forward, so the search goes back in windows of growing width. */
static enum err find_earlier_last(struct table_txn *txn, const struct stream *stream,
                                  struct multi_last_search *search, struct subject_last *last)
{
    const uint64_t lowest = search->progress->next;
    struct stream_message_filter window = {.from = search->progress->up_to + 1};
    TRY(stream_subject_name(txn, stream, last->subject, &window.filters));
    last->sequence = 0;
    for (uint64_t width = STREAM_RANGE; last->sequence == 0 && window.from > lowest;
         width = 2 * min_u64(width, window.from)) {
        struct stream_cursor cursor;
        struct stream_msg_meta item;
        enum err err;
        window.to = window.from - 1;
        window.from -= min_u64(width, window.from - lowest);
        stream_cursor_init(&cursor, txn, stream, &window);
        cursor.budget = search->scan.rows;
        while ((err = stream_cursor_next(&cursor, &item)) == ERR_OK) {
            last->sequence = item.sequence;
        }
        search->scan.rows = cursor.budget;
        TRY(err_ignore(err, ERR_NOT_FOUND));
    }
    return ERR_OK;
}

static int compare_subject_lasts(const void *left, const void *right)
{
    const uint64_t a = ((const struct subject_last *)left)->sequence;
    const uint64_t b = ((const struct subject_last *)right)->sequence;
    return (a > b) - (a < b);
}

/* Selects the last message of every matching subject, all in one transaction. Returns ERR_FULL or
 * ERR_INCOMPLETE if there are too many subjects or rows. */
static enum err select_multi_last(const struct js_request *request, const json_t *filters,
                                  const struct stream *stream, struct batch_read *batch,
                                  uint32_t *ret_count)
{
    struct multi_last_search *search = mem_alloc(sizeof(*search));
    enum err err = ERR_OK;
    search->progress = &batch->progress;
    search->scan.rows = MULTI_LAST_ROWS;
    for (size_t i = 0; err == ERR_OK && i < json_array_size(filters); i++) {
        search->scan.len = 0;
        err =
            stream_subject_scan_step(request->txn, stream, json_in_text(json_array_get(filters, i)),
                                     &search->scan, add_subject_last, search);
    }
    for (uint32_t i = 0; err == ERR_OK && i < search->count; i++) {
        if (search->found[i].sequence > batch->progress.up_to) {
            err = find_earlier_last(request->txn, stream, search, &search->found[i]);
        }
    }
    qsort(search->found, search->count, sizeof(search->found[0]), compare_subject_lasts);
    uint32_t count = 0;
    for (uint32_t i = 0; err == ERR_OK && i < search->count; i++) {
        struct stream_msg_meta item = {.sequence = search->found[i].sequence};
        if (item.sequence > 0) {
            err = stream_msg_meta_get(request->txn, stream, item.sequence, &item);
            batch->items[count].seq = item.sequence;
            batch->times_ns[count++] = js_group_time_to_wall_ns(request->home, item.time_ns);
        }
    }
    mem_free(search);
    *ret_count = count;
    return err;
}

/* Begins or continues a multi_last request like select_batch. Returns ERR_CONFLICT if a selected
 * message was removed after others were sent, because the response would lack a subject. */
static enum err select_multi_last_batch(const struct js_request *request,
                                        const struct message_selector *selector,
                                        const struct stream *stream, struct batch_read *batch,
                                        uint32_t *ret_count)
{
    struct batch_progress *progress = &batch->progress;
    const bool continues = request->memo > 0;
    uint32_t count = 0;
    if (continues && request->progress.len != sizeof(*progress)) {
        return ERR_CONFLICT;
    }
    if (continues) {
        memcpy(progress, request->progress.data, sizeof(*progress));
    } else {
        uint64_t end = UINT64_MAX;
        if (selector->up_to_time_ns > 0) {
            TRY(stream_first_seq_at_time(request->txn, stream,
                                         js_wall_to_group_time_ns(request->edge,
                                                                  request->stream->group,
                                                                  selector->up_to_time_ns),
                                         &end));
        }
        const uint64_t up_to = selector->up_to_sequence > 0 ? selector->up_to_sequence : end - 1;
        *progress = (struct batch_progress){.stream = stream->id,
                                            .next = max_u64(selector->sequence, 1),
                                            .messages_left =
                                                selector->batch > 0 ? selector->batch : UINT64_MAX,
                                            .bytes_left = batch_bytes_max(selector),
                                            .up_to = min_u64(up_to, stream->last)};
    }
    TRY(select_multi_last(request, selector->multi_last, stream, batch, &count));
    if (continues && (count != progress->pending || progress->stream != stream->id)) {
        return ERR_CONFLICT;
    }
    progress->pending = count;
    *ret_count = (uint32_t)min_u64(count, progress->messages_left);
    return ERR_OK;
}

/* ---- batches --------------------------------------------------------------------------------- */

/* Ends the batch if it is complete, and otherwise handles the request again. */
static void end_or_continue_batch(const struct js_request *request,
                                  const struct batch_progress *progress)
{
    if (progress->messages_left > 0 && progress->bytes_left > 0 && progress->pending > 0 &&
        loop_now(request->edge->loop) < request->until) {
        struct js_request next = *request;
        next.progress = bytes_of(progress, sizeof(*progress));
        next.memo = progress->last;
        js_forward_by_stream_name(&next);
    } else if (progress->last > 0) {
        struct writer w = writer_of(js_cleared_scratch_buffer(request->edge));
        natsmsg_header_begin(&w, 204, "EOB");
        write_batch_headers(&w, progress);
        if (progress->up_to > 0) {
            natsmsg_header_write_number(&w, BYTES_LITERAL("Nats-UpTo-Sequence"), progress->up_to);
        }
        natsmsg_header_end(&w);
        js_respond_raw(request, buf_bytes(w.to), bytes_of(NULL, 0));
    } else if (progress->pending == 0) {
        reject_message_get(request, GET_NO_MESSAGE);
    } else {
        js_reject(request, JS_ERR_UNAVAILABLE, NULL);
    }
}

static void on_batch_read(struct payloads_read *read)
{
    struct pending_message_get *get = CONTAINER_OF(read, struct pending_message_get, read);
    struct batch_progress *progress = &get->batch->progress;
    for (uint32_t i = 0; i < read->got && progress->bytes_left > 0; i++) {
        struct stream_message message;
        get->item = get->batch->items[i];
        get->time_ns = get->batch->times_ns[i];
        const bool is_read =
            get->item.err == ERR_OK && stream_message_decode(get->item.message, &message);
        if (!is_read && get->item.err != ERR_NOT_FOUND) {
            progress->messages_left = 0; /* the message must not be skipped */
            break;
        }
        if (!is_read && progress->up_to > 0) {
            break; /* the next step begins again, or fails if it has sent messages */
        }
        progress->next = get->item.seq + 1;
        progress->pending -= min_u64(progress->pending, 1);
        if (is_read) {
            respond_direct_get(get, &message);
            progress->last = get->item.seq;
            progress->messages_left--;
            progress->bytes_left -=
                min_u64(progress->bytes_left, get->item.message.len - STREAM_STORED_HEAD);
        }
    }
    end_or_continue_batch(get->suspended->request, progress);
    free_message_get(get);
}

/* Continues the request's batch, or begins it. After a move to another edge thread, only the last
 * sequence number is known. */
static enum err load_batch_progress(const struct js_request *request, const struct stream *stream,
                                    const struct message_selector *selector,
                                    struct batch_progress *ret_progress)
{
    if (request->progress.len == sizeof(*ret_progress)) {
        memcpy(ret_progress, request->progress.data, sizeof(*ret_progress));
        return ret_progress->stream == stream->id ? ERR_OK : ERR_NOT_FOUND;
    }
    struct batch_progress progress = {.stream = stream->id,
                                      .next = max_u64(selector->sequence, request->memo + 1),
                                      .last = request->memo,
                                      .messages_left = request->memo > 0 ? 0 : selector->batch,
                                      .bytes_left = batch_bytes_max(selector),
                                      .pending = stream->messages};
    const struct stream_message_filter choice = {
        .filters = selector->next_of, .from = progress.next, .max_rows = BATCH_COUNT_ROWS};
    uint64_t count = 0;
    const enum err err = stream_count_messages(request->txn, stream, &choice, &count);
    progress.pending = err == ERR_OK ? count : progress.pending; /* otherwise an upper bound */
    *ret_progress = progress;
    return err_ignore(err, ERR_INCOMPLETE);
}

static enum err select_batch(const struct js_request *request, struct bytes filter,
                             const struct stream *stream, struct batch_read *batch,
                             uint32_t *ret_count)
{
    struct batch_progress *progress = &batch->progress;
    struct stream_cursor cursor;
    struct stream_msg_meta item;
    uint32_t count = 0;
    enum err err = ERR_OK;
    stream_cursor_init(&cursor, request->txn, stream,
                       &(struct stream_message_filter){.filters = filter, .from = progress->next});
    cursor.budget = STREAM_STEP_ROWS;
    while (count < min_u64(progress->messages_left, PAYLOADS_READ_MAX) &&
           (err = stream_cursor_next(&cursor, &item)) == ERR_OK) {
        batch->items[count].seq = item.sequence;
        batch->times_ns[count++] = js_group_time_to_wall_ns(request->home, item.time_ns);
    }
    if (err == ERR_NOT_FOUND) {
        progress->pending = count;
    } else if (err == ERR_INCOMPLETE && count == 0) {
        progress->next = cursor.next;
    }
    *ret_count = count;
    return err_ignore(err_ignore(err, ERR_NOT_FOUND), ERR_INCOMPLETE);
}

static void fetch_batch(const struct js_request *request, const struct message_selector *selector)
{
    struct batch_read *batch = mem_alloc(sizeof(*batch));
    struct js_suspended_request *suspended = NULL;
    struct stream stream;
    uint32_t count = 0;
    enum err err = stream_get(request->txn, request->stream->id, &stream);
    if (err == ERR_OK && selector->multi_last != NULL) {
        err = select_multi_last_batch(request, selector, &stream, batch, &count);
    } else if (err == ERR_OK) {
        err = load_batch_progress(request, &stream, selector, &batch->progress);
        if (err == ERR_OK) {
            err = select_batch(request, selector->next_of, &stream, batch, &count);
        }
    }
    if (err == ERR_FULL || err == ERR_INCOMPLETE) {
        reject_message_get(request, GET_TOO_MANY);
    } else if (err == ERR_CONFLICT) {
        js_reject(request, JS_ERR_UNAVAILABLE, NULL);
    } else if (err != ERR_OK) {
        js_reject_with_err(request, err);
    } else if (count == 0 && selector->multi_last != NULL) {
        reject_message_get(request, GET_NO_RESULTS);
    } else if (count == 0) {
        end_or_continue_batch(request, &batch->progress);
    } else {
        suspended = js_suspended_request_new(request);
    }
    if (suspended == NULL) {
        mem_free(batch);
        return;
    }
    struct pending_message_get *get = mem_alloc(sizeof(*get));
    get->suspended = suspended;
    get->batch = batch;
    get->read = (struct payloads_read){.group = request->stream->group,
                                       .stream = stream.id,
                                       .born = stream.born,
                                       .items = batch->items,
                                       .count = count,
                                       .done = on_batch_read};
    list_push_back(&request->edge->gets, &get->link);
    if (payloads_read(request->edge->node_edge, &get->read)) {
        on_batch_read(&get->read);
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

/* Replaces a start time by the sequence number at which the search begins. */
static enum err resolve_start_time(const struct js_request *request,
                                   struct message_selector *selector)
{
    struct stream stream;
    if (selector->start_time_ns == 0) {
        return ERR_OK;
    }
    const uint64_t time_ns =
        js_wall_to_group_time_ns(request->edge, request->stream->group, selector->start_time_ns);
    TRY(stream_get(request->txn, request->stream->id, &stream));
    return stream_first_seq_at_time(request->txn, &stream, time_ns, &selector->sequence);
}

static enum message_get_error check_multi_last(const struct message_selector *selector)
{
    JSON_IN_FOREACH (item, selector->multi_last) {
        const struct bytes filter = json_in_text(item);
        if (filter.len > STREAM_SUBJECT_MAX || !subject_is_filter(filter)) {
            return GET_BAD;
        }
    }
    if (selector->last_of.len > 0 || selector->next_of.len > 0 ||
        (selector->up_to_sequence > 0 && selector->up_to_time_ns > 0)) {
        return GET_BAD;
    }
    return json_array_size(selector->multi_last) > PAYLOADS_READ_MAX ? GET_TOO_MANY : GET_OK;
}

static enum message_get_error parse_message_selector(json_t *root,
                                                     struct message_selector *selector)
{
    bool ok = root != NULL;
    js_read_uint_field(root, "seq", &selector->sequence, &ok);
    js_read_string_field(root, "last_by_subj", &selector->last_of, &ok);
    js_read_string_field(root, "next_by_subj", &selector->next_of, &ok);
    js_read_time_field(root, "start_time", &selector->start_time_ns, &ok);
    js_read_uint_field(root, "batch", &selector->batch, &ok);
    js_read_uint_field(root, "max_bytes", &selector->max_bytes, &ok);
    js_read_uint_field(root, "up_to_seq", &selector->up_to_sequence, &ok);
    js_read_time_field(root, "up_to_time", &selector->up_to_time_ns, &ok);
    const json_t *multi_last = js_read_typed_field(root, "multi_last", JSON_ARRAY, &ok);
    if (!ok) {
        return GET_MALFORMED;
    }
    if (json_array_size(multi_last) > 0) {
        selector->multi_last = multi_last;
        return check_multi_last(selector);
    }
    const struct bytes filter = selector->next_of;
    if (selector->up_to_sequence > 0 || selector->up_to_time_ns > 0 ||
        (selector->sequence > 0 && selector->start_time_ns > 0) ||
        (selector->batch > 0 && filter.len > 0 &&
         (filter.len > STREAM_SUBJECT_MAX || !subject_is_filter(filter)))) {
        return GET_BAD;
    }
    bool has_other = selector->sequence > 0 || filter.len > 0 || selector->start_time_ns > 0 ||
                     selector->batch > 0;
    if (selector->last_of.len > 0) {
        return has_other ? GET_BAD : GET_OK;
    }
    return has_other ? GET_OK : GET_EMPTY;
}

void js_on_message_get(const struct js_request *request)
{
    struct message_selector selector = {.sequence = 0};
    json_t *root = js_body_parse(request->msg.data);
    enum message_get_error fault = parse_message_selector(root, &selector);
    const enum err err = fault == GET_OK ? resolve_start_time(request, &selector) : ERR_OK;
    const bool is_batch = selector.batch > 0 || selector.multi_last != NULL;
    if (fault != GET_OK || (is_batch && !is_direct_get(request))) {
        reject_message_get(request, fault != GET_OK ? fault : GET_BAD);
    } else if (err != ERR_OK) {
        js_reject_with_err(request, err);
    } else if (is_batch) {
        fetch_batch(request, &selector);
    } else {
        fetch_selected_message(request, &selector);
    }
    json_decref(root);
}

void js_on_direct_get(const struct js_request *request)
{
    if (!request->stream->config.allow_direct) {
        js_reject(request, JS_ERR_UNAVAILABLE, NULL);
    } else if (request->rest.len == 0) {
        js_on_message_get(request);
    } else if (request->msg.data.len > 0) {
        reject_message_get(request, GET_BAD);
    } else {
        fetch_selected_message(request, &(struct message_selector){.last_of = request->rest});
    }
}

void js_message_gets_close(struct js_thread_state *edge)
{
    LIST_FOREACH_ENTRY_SAFE (struct pending_message_get, get, &edge->gets, link) {
        js_reject_with_err(get->suspended->request, ERR_STOPPING);
        free_message_get(get);
    }
}
