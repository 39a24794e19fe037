/* Fetches one message of a stream, for STREAM.MSG.GET and for DIRECT.GET, which key-value buckets
 * are read with. Both run on the stream's home edge after a linearizable read, so they see all
 * acknowledged writes. */
#include "jetstream_api/js_streams.h"
#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_suspend.h"
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"
#include "payloads/payloads.h"
#include "subject/subject.h"

enum message_get_error {
    GET_OK,
    GET_EMPTY,
    GET_MALFORMED,
    GET_BAD,
    GET_NO_MESSAGE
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
};

/* clang-format on */

struct message_selector {
    uint64_t sequence;
    struct bytes last_of;
    struct bytes next_of;
};

struct pending_message_get {
    struct list link; /* in edge->gets */
    struct js_suspended_request *suspended;
    uint64_t time_ns;
    struct payloads_read_item item;
    struct payloads_read read;
};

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
            !bytes_eq_str(field.name, "Nats-Time-Stamp")) {
            natsmsg_header_write_field(&w, field.name, field.value);
        }
    }
    natsmsg_header_write_field(&w, BYTES_LITERAL("Nats-Stream"), request->stream_name);
    natsmsg_header_write_field(&w, BYTES_LITERAL("Nats-Subject"), message->subject);
    natsmsg_header_write_number(&w, BYTES_LITERAL("Nats-Sequence"), get->item.seq);
    natsmsg_header_write_field(&w, BYTES_LITERAL("Nats-Time-Stamp"),
                               js_format_time(get->time_ns, time));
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

static enum message_get_error parse_message_selector(json_t *root,
                                                     struct message_selector *selector)
{
    /* Options of newer NATS servers. They are rejected, because ignoring them would give a
     * different result than the client requested. */
    static const char *const unsupported[] = {"batch", "multi_last", "start_time", "up_to_seq"};
    bool ok = root != NULL;
    js_read_uint_field(root, "seq", &selector->sequence, &ok);
    js_read_string_field(root, "last_by_subj", &selector->last_of, &ok);
    js_read_string_field(root, "next_by_subj", &selector->next_of, &ok);
    if (!ok) {
        return GET_MALFORMED;
    }
    for (size_t i = 0; i < COUNT_OF(unsupported); i++) {
        if (!js_is_default_value(json_object_get(root, unsupported[i]))) {
            return GET_BAD;
        }
    }
    bool has_other = selector->sequence > 0 || selector->next_of.len > 0;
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
    if (fault == GET_OK) {
        fetch_selected_message(request, &selector);
    } else {
        reject_message_get(request, fault);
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
