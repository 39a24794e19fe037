/* Handles STREAM.RESTORE: creates a stream with its consumers from an archive that a client sends
 * in chunks. A restore runs on the client's edge thread.
 *
 *   create the stream, hidden -> messages -> positions in sources -> consumers -> reveal it
 *
 * The stream is marked as restoring (js_config.h) until one update gives it its own configuration.
 * Until then it captures no messages and the API does not show it. A restore that fails deletes the
 * stream; if this node fails, the stream's home does (js_maintenance.c). The update and the
 * deletions apply only to this very stream while it is unchanged, so exactly one of them wins. */
#include "jetstream_api/js_api.h"
#include "jetstream_api/js_consumer.h"
#include "jetstream_api/js_snapshot.h"
#include "jetstream_api/js_streams.h"
#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_publish.h"
#include "json_in/json_member.h"
#include "level/level.h"
#include "mem/mem.h"
#include "nats_archive/nats_archive.h"
#include "natsmsg/natsmsg_header.h"
#include "text/text.h"

#include <stdarg.h>
#include <stdio.h>

#define RESTORE_IDLE_TIMEOUT CLK_S(15)

enum {
    RESTORE_OPS_MAX = 2 * STREAM_BATCH_OPS, /* operations in flight */
    RESTORE_OP_BYTES_MAX = 4 * 1024 * 1024,
    /* a chunk is confirmed when at most this much input waits */
    RESTORE_READ_AHEAD = 8 * 1024 * 1024,
    RESTORE_ERROR_MAX = 384,
    /* A JSON entry may have this many values, and one more for every JSON_BYTES_PER_VALUE bytes. */
    JSON_FREE_VALUES = 65536,
    JSON_BYTES_PER_VALUE = 16
};

enum restore_phase {
    RESTORE_READING_STATE,
    RESTORE_READING_CONSUMERS,
    RESTORE_READING_MESSAGES,
    RESTORE_READ_ALL,
    RESTORE_ADDING_DURABLES,
    /* Ephemeral consumers come last. If one expired, the stream could drop messages that a consumer
     * after it needs. */
    RESTORE_ADDING_EPHEMERALS,
    RESTORE_REVEALING
};

struct js_restore {
    struct list link; /* in edge->restores */
    struct js_thread_state *edge;
    uint64_t stream;
    struct js_parsed_stream_config own; /* the configuration that the stream gets in the end */
    struct broker_sub chunks;
    /* The chunk that awaits its response, in the form of a STREAM.CREATE request; may be NULL. */
    struct js_request *request;
    bool has_all_chunks;
    enum restore_phase phase;
    struct nats_archive_reader archive;
    uint64_t last;       /* sequence number of the last message that was proposed */
    uint64_t saved_last; /* the stream's last sequence number according to the archive */
    uint64_t positions[STREAM_ORIGINS_MAX];
    struct buf consumers; /* two blobs for each: the name and the JSON */
    size_t consumers_at;
    uint32_t consumer_count;
    bool is_consumer_created; /* the consumer at consumers_at exists, and lacks its state */
    uint32_t ops;
    uint64_t op_bytes;
    char error[RESTORE_ERROR_MAX]; /* empty unless the restore has failed */
    struct loop_timer timer;
    struct loop_call resume;
};

struct restore_op_context {
    uint64_t stream;
    uint64_t sequence; /* of a message; otherwise 0 */
    uint64_t size;
    bool in_memory;
};

/* ---- ending ---------------------------------------------------------------------------------- */

static void free_restore(struct js_restore *restore)
{
    broker_unsubscribe(restore->edge->broker, &restore->chunks);
    loop_timer_cancel(restore->edge->loop, &restore->timer);
    loop_call_cancel(&restore->resume);
    list_remove(&restore->link);
    js_stream_config_done(&restore->own);
    nats_archive_reader_done(&restore->archive);
    buf_done(&restore->consumers);
    mem_free(restore->request);
    mem_free(restore);
}

/* Records the first error and deletes the stream. The client is notified in the response to a
 * chunk. */
static __attribute__((format(printf, 2, 3))) void fail_restore(struct js_restore *restore,
                                                               const char *format, ...)
{
    if (restore->error[0] != '\0') {
        return;
    }
    va_list args;
    va_start(args, format);
    (void)vsnprintf(restore->error, sizeof(restore->error), format, args);
    va_end(args);
    js_delete_unfinished_restore(restore->edge, restore->own.config.name, restore->stream);
}

static void end_failed_restore(struct js_restore *restore)
{
    if (restore->request != NULL) {
        js_reject(restore->request, JS_ERR_RESTORE_FAILED, "restore failed: %s", restore->error);
    }
    free_restore(restore);
}

static void on_restore_timeout(struct loop_timer *timer)
{
    struct js_restore *restore = CONTAINER_OF(timer, struct js_restore, timer);
    fail_restore(restore, "there was no progress for 15 s");
    end_failed_restore(restore);
}

void js_restores_close(struct js_thread_state *edge)
{
    LIST_FOREACH_ENTRY_SAFE (struct js_restore, restore, &edge->restores, link) {
        fail_restore(restore, "the server is stopping");
        end_failed_restore(restore);
    }
}

/* ---- operations ------------------------------------------------------------------------------ */

static void resume_restore(struct loop_call *call);

static void check_op_result(struct js_restore *restore, uint64_t sequence,
                            const struct stream_op_result *result)
{
    struct consumer_op_result decoded;
    if (sequence > 0 && (result->error != 0 || result->flag)) {
        const struct bytes why = result->flag ? BYTES_LITERAL("first_seq is higher") : result->more;
        fail_restore(restore, "message %llu: %.*s", (unsigned long long)sequence, BYTES_PRINT(why));
    } else if (result->error != 0) {
        fail_restore(restore, "%.*s", BYTES_PRINT(result->more));
    } else if (restore->consumers_at > 0 || restore->is_consumer_created) {
        if (consumer_result_decode(result->more, &decoded) != ERR_OK ||
            (decoded.verdict != CONSUMER_DONE && decoded.verdict != CONSUMER_CREATED)) {
            fail_restore(restore, "a consumer is invalid or does not fit the stream's retention "
                                  "and limits; change the configuration, or back up the stream "
                                  "without consumers");
        }
    }
}

static void on_restore_op_done(struct js_thread_state *edge, const struct js_op_outcome *outcome)
{
    const struct restore_op_context *note = (const void *)outcome->note.data;
    js_usage_remove_in_flight_publish(edge, note->in_memory, note->size);
    LIST_FOREACH_ENTRY (struct js_restore, restore, &edge->restores, link) {
        if (restore->stream != note->stream) {
            continue;
        }
        restore->ops--;
        restore->op_bytes -= note->size;
        if (outcome->err != ERR_OK) {
            fail_restore(restore, "the stream's data group did not confirm a write; try again");
        } else {
            check_op_result(restore, note->sequence, outcome->result);
        }
        loop_defer(edge->loop, &restore->resume, resume_restore);
    }
}

/* Proposes the operation that was written, with result `err`, after js_op_begin. */
static void submit_restore_op(struct js_restore *restore, enum err err, uint64_t sequence,
                              uint64_t size)
{
    const struct restore_op_context note = {restore->stream, sequence, size,
                                            restore->own.config.in_memory};
    err = js_op_end(restore->edge, err, on_restore_op_done, bytes_of(&note, sizeof(note)));
    if (err == ERR_TOO_LARGE && sequence > 0) {
        fail_restore(restore, "message %llu is too large: a stream stores at most %d bytes",
                     (unsigned long long)sequence, STREAM_MESSAGE_MAX);
    } else if (err != ERR_OK) {
        fail_restore(restore, err == ERR_TOO_LARGE ? "a consumer is too large"
                                                   : "the server is busy; try again");
    } else {
        restore->ops++;
        restore->op_bytes += size;
        js_usage_add_in_flight_publish(restore->edge, note.in_memory, size);
    }
}

/* ---- reading the archive --------------------------------------------------------------------- */

/* True if the JSON has more values than a backup of its size can have. A few compressed bytes could
 * otherwise become a tree of several gigabytes. */
static bool has_too_many_values(struct bytes json)
{
    size_t values = 0;
    for (size_t i = 0; i < json.len; i++) {
        values += json.data[i] == ',' || json.data[i] == '{' || json.data[i] == '[';
    }
    return values > JSON_FREE_VALUES + json.len / JSON_BYTES_PER_VALUE;
}

static void read_state_entry(struct js_restore *restore, const struct nats_archive_entry *entry)
{
    json_t *root = has_too_many_values(entry->data) ? NULL : js_body_parse(entry->data);
    bool ok = root != NULL && bytes_eq_str(entry->name, NATS_ARCHIVE_STATE);
    struct bytes list = restore->own.config.origins;
    struct stream_mirror_or_source origin;
    js_read_uint_field(root, "last_seq", &restore->saved_last, &ok);
    for (size_t i = 0; i < STREAM_ORIGINS_MAX && stream_origin_next(&list, &origin); i++) {
        char key[JS_SOURCE_KEY_MAX];
        js_read_uint_field(json_object_get(root, JS_SOURCE_POSITIONS), js_source_key(&origin, key),
                           &restore->positions[i], &ok);
    }
    json_decref(root);
    restore->phase = RESTORE_READING_CONSUMERS;
    if (!ok) {
        fail_restore(restore, "the backup does not begin with a valid " NATS_ARCHIVE_STATE);
    }
}

/* Keeps a consumer until the messages are stored. No operation is in flight before the first
 * message, so this runs inside the delivery of a chunk, where permissions can be checked. */
static void keep_consumer_entry(struct js_restore *restore, const struct nats_archive_entry *entry)
{
    const struct bytes name = bytes_from(entry->name, strlen(NATS_ARCHIVE_CONSUMERS));
    struct js_request request = *restore->request;
    struct writer w = writer_of(&restore->consumers);
    request.msg.data = entry->data;
    write_blob(&w, name);
    write_blob(&w, entry->data);
    if (!stream_name_is_valid(name)) {
        fail_restore(restore, "the backup has a consumer with an invalid name");
    } else if (++restore->consumer_count > CONSUMER_PER_STREAM_MAX) {
        fail_restore(restore, "the backup has more than %d consumers", CONSUMER_PER_STREAM_MAX);
    } else if (has_too_many_values(entry->data)) {
        fail_restore(restore, "consumer %.*s has too many JSON values", BYTES_PRINT(name));
    } else if (w.err != ERR_OK) {
        fail_restore(restore, "the consumers exceed %d MiB", JS_SNAPSHOT_CONSUMERS_MAX >> 20);
    } else if (!js_may_publish_dead_letters(&request)) {
        fail_restore(restore,
                     "permissions violation: the client may not publish to the "
                     "dead_letter_subject of consumer %.*s",
                     BYTES_PRINT(name));
    }
}

/* Advances the position of the source that a message was copied from. Among sources with the same
 * name, the filters decide. */
static void note_source_position(struct js_restore *restore, const struct nats_archive_entry *entry)
{
    struct bytes value;
    if (!natsmsg_find_field(entry->headers, BYTES_LITERAL("Nats-Stream-Source"), &value)) {
        return;
    }
    const struct bytes name = bytes_of(value.data, bytes_find(value, ' '));
    const struct bytes rest = bytes_from(value, min_u64(name.len + 1, value.len));
    struct bytes list = restore->own.config.origins;
    struct stream_mirror_or_source origin;
    uint64_t *position = NULL;
    uint64_t sequence = 0;
    for (size_t i = 0; i < STREAM_ORIGINS_MAX && stream_origin_next(&list, &origin); i++) {
        if (bytes_eq(origin.name, name) &&
            (position == NULL || stream_filters_match(origin.filter, entry->name))) {
            position = &restore->positions[i];
        }
    }
    if (position != NULL &&
        text_parse_u64(bytes_of(rest.data, bytes_find(rest, ' ')), &sequence) == ERR_OK) {
        *position = max_u64(*position, sequence);
    }
}

static void store_message_entry(struct js_restore *restore, const struct js_cached_stream *stream,
                                const struct nats_archive_entry *entry)
{
    struct stream_publish publish = js_publish_build_op(entry->name, entry->headers, entry->data);
    publish.rollup = STREAM_ROLLUP_NONE;
    publish.expects_last = false;
    publish.expected_filter = bytes_of(NULL, 0);
    publish.ttl_s = js_accepts_msg_ttl(stream) ? publish.ttl_s : 0;
    publish.copy_sequence = entry->sequence;
    publish.copy_time_ns = js_wall_to_group_time_ns(restore->edge, stream->group, entry->time_ns);
    restore->phase = RESTORE_READING_MESSAGES;
    if (entry->sequence <= restore->last) {
        fail_restore(restore, "the backup is corrupt after message %llu",
                     (unsigned long long)restore->last);
    } else if (js_usage_is_exceeded(stream) || !js_has_disk_space(stream)) {
        fail_restore(restore, "insufficient storage resources available");
    } else {
        struct stream_op_batch *batch = js_op_begin(restore->edge, stream->group);
        submit_restore_op(restore, stream_batch_add_publish(batch, stream->id, &publish),
                          entry->sequence, entry->name.len + entry->headers.len + entry->data.len);
        restore->last = entry->sequence;
    }
    if (restore->own.config.origins.len > 0) {
        note_source_position(restore, entry);
    }
}

static const char *describe_archive_error(enum err err)
{
    if (err == ERR_UNSUPPORTED) {
        return "the backup was not made by Flotilla or by nats-server 2.15 or later; restore it on "
               "a nats-server, and copy the stream from there with `flotilla import nats`";
    }
    return err == ERR_TOO_LARGE ? "a message or consumer in the backup is too large"
                                : "the backup is corrupt";
}

/* Handles entries while operations may be proposed. Returns true if more input is needed. */
static bool read_archive(struct js_restore *restore, const struct js_cached_stream *stream)
{
    while (restore->error[0] == '\0' && restore->phase < RESTORE_READ_ALL &&
           restore->ops < RESTORE_OPS_MAX && restore->op_bytes < RESTORE_OP_BYTES_MAX) {
        struct nats_archive_entry entry;
        const enum err err = nats_archive_next(&restore->archive, &entry);
        if (err == ERR_INCOMPLETE) {
            return true;
        }
        if (err != ERR_OK) {
            fail_restore(restore, "%s", describe_archive_error(err));
        } else if (restore->phase == RESTORE_READING_STATE) {
            read_state_entry(restore, &entry);
        } else if (entry.sequence == 0 && entry.name.len == 0) {
            restore->phase = RESTORE_READ_ALL;
        } else if (entry.sequence == 0 && restore->phase == RESTORE_READING_CONSUMERS &&
                   bytes_has_prefix(entry.name, BYTES_LITERAL(NATS_ARCHIVE_CONSUMERS))) {
            keep_consumer_entry(restore, &entry);
        } else {
            store_message_entry(restore, stream, &entry);
        }
    }
    return false;
}

/* ---- completing the stream ------------------------------------------------------------------- */

/* Sets the stream's last sequence number, and its positions in its sources. */
static void restore_positions(struct js_restore *restore, const struct js_cached_stream *stream)
{
    struct js_thread_state *edge = restore->edge;
    if (restore->saved_last > restore->last) {
        restore->last = restore->saved_last;
        submit_restore_op(restore,
                          stream_batch_add_skip_to_seq(js_op_begin(edge, stream->group), stream->id,
                                                       restore->last),
                          0, 0);
    }
    for (size_t i = 0; i < STREAM_ORIGINS_MAX && !stream->config.is_mirror; i++) {
        const struct stream_copy_from_source_op op = {
            .version = stream->version,
            .index = i,
            .origin = STREAM_ORIGIN_UNKNOWN,
            .upto = restore->positions[i],
            .history = {.count = 1, .epochs = {{.id = 1}}}};
        if (op.upto > 0) {
            submit_restore_op(
                restore, stream_batch_add_relay(js_op_begin(edge, stream->group), stream->id, &op),
                0, 0);
        }
    }
}

/* Removes the metadata in which nats-server records its own version. */
static void remove_server_metadata(json_t *config)
{
    json_t *metadata = json_object_get(config, "metadata");
    for (void *at = json_object_iter(metadata); at != NULL;) {
        const char *key = json_object_iter_key(at);
        at = json_object_iter_next(metadata, at);
        if (bytes_has_prefix(bytes_of_str(key), BYTES_LITERAL("_nats."))) {
            (void)json_object_del(metadata, key);
        }
    }
}

/* Creates the consumer, or gives it its state if it has been created. The consumer is paused in
 * between, so that it delivers nothing from the wrong position. */
static void propose_consumer_step(struct js_restore *restore, const struct js_cached_stream *stream,
                                  struct js_consumer_config *draft, json_t *state)
{
    struct js_thread_state *edge = restore->edge;
    struct consumer_op op = {.kind = CONSUMER_OP_PUT,
                             .put = CONSUMER_PUT_CREATE,
                             .config = &draft->config,
                             .pause_until_ns = INT64_MAX};
    struct buf saved;
    enum err err = ERR_OK;
    buf_init(&saved, STREAM_MESSAGE_MAX);
    draft->config.start_time_ns =
        js_wall_to_group_time_ns(edge, stream->group, draft->config.start_time_ns);
    if (restore->is_consumer_created) {
        op = (struct consumer_op){
            .kind = CONSUMER_OP_IMPORT,
            .name = draft->config.name,
            .pause_until_ns = js_wall_to_group_time_ns(edge, stream->group, draft->pause_until_ns)};
        err = js_read_saved_consumer_state(stream, restore->last, state, &saved, &op);
    }
    if (err != ERR_OK) {
        fail_restore(restore, "the state of consumer %.*s is invalid or too large",
                     BYTES_PRINT(draft->config.name));
    } else {
        submit_restore_op(
            restore, consumer_write_batch_op(js_op_begin(edge, stream->group), stream->id, &op), 0,
            0);
    }
    buf_done(&saved);
    restore->is_consumer_created = !restore->is_consumer_created;
}

/* Takes the next step for the consumer at restore->consumers_at. */
static void restore_next_consumer(struct js_restore *restore, const struct js_cached_stream *stream)
{
    struct reader r = reader_of(bytes_from(buf_bytes(&restore->consumers), restore->consumers_at));
    const struct bytes name = read_blob(&r, CONSUMER_NAME_MAX);
    json_t *root = js_body_parse(read_blob(&r, JS_SNAPSHOT_CONSUMERS_MAX));
    json_t *config = json_object_get(root, "config");
    const bool is_durable = json_member_text(config, "durable_name").len > 0;
    /* nats-server reads the origin of a mirror or source through such a consumer */
    const bool is_internal =
        json_member_is_true(config, "direct") || json_member_is_true(config, "sourcing");
    if (!json_is_object(config)) {
        fail_restore(restore, "consumer %.*s has no valid configuration", BYTES_PRINT(name));
    } else if (!is_internal && is_durable == (restore->phase == RESTORE_ADDING_DURABLES)) {
        struct js_request request = *restore->request;
        struct js_consumer_config draft;
        request.stream = stream;
        remove_server_metadata(config);
        if (js_consumer_config_read(&draft, &request, config)) {
            draft.config.is_named = draft.config.name.len > 0;
            draft.config.name = name;
            propose_consumer_step(restore, stream, &draft, json_object_get(root, "state"));
        } else {
            fail_restore(restore, "a consumer was rejected");
            restore->request->msg.reply.len = 0; /* the client has received the reason */
        }
        js_consumer_config_done(&draft);
    }
    json_decref(root);
    if (!restore->is_consumer_created) {
        restore->consumers_at = restore->consumers.len - reader_left(&r);
    }
}

/* Takes the steps after the last message, each when the previous one has been applied. */
static void complete_stream(struct js_restore *restore, const struct js_cached_stream *stream)
{
    while (restore->error[0] == '\0' && restore->ops == 0 && restore->phase != RESTORE_REVEALING) {
        if (restore->phase == RESTORE_READ_ALL) {
            restore_positions(restore, stream);
            restore->phase = RESTORE_ADDING_DURABLES;
        } else if (restore->consumers_at < restore->consumers.len) {
            restore_next_consumer(restore, stream);
        } else {
            restore->consumers_at = 0;
            restore->phase = restore->phase == RESTORE_ADDING_DURABLES ? RESTORE_ADDING_EPHEMERALS
                                                                       : RESTORE_REVEALING;
        }
    }
}

/* Gives the stream its own configuration. The request continues as a creation does. */
static void reveal_stream(struct js_restore *restore, const struct js_cached_stream *stream)
{
    struct js_thread_state *edge = restore->edge;
    struct buf *command = js_cleared_scratch_buffer(edge);
    enum err err = stream_condition_encode(stream->id, STREAM_CMD_UPDATE, command);
    if (err == ERR_OK) {
        err = stream_update_encode(&restore->own.config, command);
    }
    restore->request->until = loop_now(edge->loop) + JS_REQUEST_TIMEOUT;
    js_propose_command_and_suspend(restore->request, STREAM_CMD_IF_NEW, err, js_on_stream_created);
    free_restore(restore);
}

/* ---- chunks ---------------------------------------------------------------------------------- */

/* Does all that is possible now. May free the restore. */
static void continue_restore(struct js_restore *restore)
{
    const struct js_cached_stream *stream = js_stream_by_id(restore->edge, restore->stream);
    bool needs_input = false;
    loop_timer_after(restore->edge->loop, &restore->timer, RESTORE_IDLE_TIMEOUT,
                     on_restore_timeout);
    if (stream == NULL) {
        fail_restore(restore, "the stream was deleted, or another restore has replaced it");
    } else {
        needs_input = read_archive(restore, stream);
    }
    if (needs_input && restore->has_all_chunks) {
        fail_restore(restore, "the backup is truncated");
    }
    if (stream != NULL && restore->has_all_chunks && restore->phase >= RESTORE_READ_ALL) {
        complete_stream(restore, stream);
    }
    if (restore->request == NULL) {
        return;
    }
    if (stream == NULL || restore->error[0] != '\0') {
        end_failed_restore(restore);
    } else if (restore->phase == RESTORE_REVEALING) {
        reveal_stream(restore, stream);
    } else if (!restore->has_all_chunks &&
               (needs_input || restore->phase == RESTORE_READ_ALL ||
                nats_archive_waiting_bytes(&restore->archive) <= RESTORE_READ_AHEAD)) {
        js_respond_raw(restore->request, bytes_of(NULL, 0), bytes_of(NULL, 0));
        mem_free(restore->request);
        restore->request = NULL;
    }
}

static void resume_restore(struct loop_call *call)
{
    continue_restore(CONTAINER_OF(call, struct js_restore, resume));
}

/* Receives a chunk. An empty chunk ends the archive, and its response is the stream's info. */
static bool on_restore_chunk(struct broker_sub *sub, const struct broker_msg *msg)
{
    struct js_restore *restore = CONTAINER_OF(sub, struct js_restore, chunks);
    char subject[STREAM_NAME_MAX + 32];
    struct js_request request;
    (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.CREATE.%.*s",
                   BYTES_PRINT(restore->own.config.name));
    const struct js_msg create = {.subject = bytes_of_str(subject), .reply = msg->reply};
    if (!js_request_from_msg(restore->edge, &create, &request)) {
        return false;
    }
    if (restore->request != NULL) {
        fail_restore(restore, "a chunk arrived before the response to the previous chunk");
        mem_free(restore->request);
    } else if (restore->phase < RESTORE_READ_ALL &&
               nats_archive_feed(&restore->archive, msg->data) != ERR_OK) {
        fail_restore(restore, "a chunk is too large: send at most 8 MiB at once");
    }
    restore->request = js_request_copy(&request);
    restore->has_all_chunks = msg->data.len == 0;
    continue_restore(restore);
    return true;
}

/* ---- the request (request->memo holds the ID of the hidden stream) --------------------------- */

/* Like js_stream_config_read, for the field "config" of the request. */
static bool read_restored_config(const struct js_request *request,
                                 struct js_parsed_stream_config *ret_config)
{
    struct js_request inner = *request;
    struct buf text;
    json_t *root = js_body_parse(request->msg.data);
    json_t *config = json_object_get(root, "config");
    buf_init(&text, JS_RESPONSE_MAX);
    remove_server_metadata(config);
    inner.msg.data = js_metadata_write(config, &text) ? buf_bytes(&text) : bytes_of(NULL, 0);
    const bool is_valid = js_stream_config_read(&inner, ret_config);
    buf_done(&text);
    json_decref(root);
    return is_valid;
}

static void start_receiving(const struct js_request *request, const struct stream_op_result *result)
{
    struct js_thread_state *edge = request->edge;
    struct js_restore *restore = mem_alloc(sizeof(*restore));
    char subject[STREAM_NAME_MAX + 48];
    restore->edge = edge;
    restore->stream = request->memo;
    restore->chunks =
        (struct broker_sub){.deliver = on_restore_chunk, .client = &edge->client, .local = true};
    nats_archive_reader_init(&restore->archive);
    buf_init(&restore->consumers, JS_SNAPSHOT_CONSUMERS_MAX);
    list_push_back(&edge->restores, &restore->link);
    (void)snprintf(subject, sizeof(subject), JS_RESTORE_SUBJECTS "%.*s.%016llx",
                   BYTES_PRINT(request->stream_name),
                   (unsigned long long)rnd_u64(loop_rnd(edge->loop)));
    if (!read_restored_config(request, &restore->own)) {
        free_restore(restore);
    } else if (result->error != 0 || edge->closing ||
               broker_subscribe(edge->broker, &restore->chunks, bytes_of_str(subject),
                                bytes_of(NULL, 0)) != ERR_OK) {
        restore->request = js_request_copy(request);
        fail_restore(restore, "the stream could not be created; try again");
        end_failed_restore(restore);
    } else {
        loop_timer_after(edge->loop, &restore->timer, RESTORE_IDLE_TIMEOUT, on_restore_timeout);
        json_out_field_str(js_response_begin(request), "deliver_subject", subject);
        js_response_end(request);
    }
}

static void on_hidden_stream_created(const struct js_request *request,
                                     const struct stream_op_result *result)
{
    struct js_request next = *request;
    struct stream_dir_entry entry;
    if (!result->flag || !stream_dir_entry_decode(result->more, &entry)) {
        js_reject(request, JS_ERR_RESTORE_NAME_IN_USE, NULL);
        return;
    }
    next.memo = entry.id;
    js_op_end_and_suspend_request(
        &next, stream_batch_add_configure(js_op_begin(request->edge, entry.group), &entry),
        start_receiving);
}

/* Creates the stream without the settings that would reject or expire messages meanwhile. The
 * backup of a stream that was being written can exceed the limits until its last message, and a
 * stream keeps its consumers when max_consumers is lowered. */
static void create_hidden_stream(const struct js_request *request)
{
    struct js_parsed_stream_config read;
    if (read_restored_config(request, &read) &&
        !js_reject_unavailable_stream_config(request, &read.config)) {
        if (read.config.discard_new) {
            read.config.max_messages = read.config.max_bytes = 0;
        }
        read.config.sealed = read.config.discard_new_per_subject = false;
        read.config.max_consumers = 0;
        read.config.allow_msg_ttl = stream_allows_msg_ttl(&read.config);
        read.config.max_message_size = read.config.max_age_ns = read.config.marker_ttl_ns = 0;
        js_stream_config_mark_restoring(&read);
        js_place_and_create_stream(request, &read.config, on_hidden_stream_created);
    }
    js_stream_config_done(&read);
}

static void check_name_and_create(const struct js_request *request)
{
    struct js_thread_state *edge = request->edge;
    const struct js_cached_stream *old = js_stream_by_name(edge, request->stream_name);
    size_t running = 0;
    LIST_FOREACH_ENTRY_SAFE (struct js_restore, restore, &edge->restores, link) {
        if (restore->request == NULL && js_stream_by_id(edge, restore->stream) == NULL &&
            bytes_eq(restore->own.config.name, request->stream_name)) {
            free_restore(restore);
        } else {
            running++;
        }
    }
    if (old != NULL && !old->extra.is_restoring) {
        js_reject(request, JS_ERR_RESTORE_NAME_IN_USE, NULL);
    } else if (old != NULL) { /* this restore replaces one that was probably interrupted */
        js_delete_unfinished_restore(edge, old->name, old->id);
        if (!js_retry_after_delay(request, js_on_stream_restore)) {
            js_reject(request, JS_ERR_UNAVAILABLE, NULL);
        }
    } else if (running >= JS_SNAPSHOTS_MAX) {
        js_reject(request, JS_ERR_RESTORE_FAILED,
                  "restore failed: %d restores are in progress; try again when one has ended",
                  JS_SNAPSHOTS_MAX);
    } else {
        create_hidden_stream(request);
    }
}

void js_on_stream_restore(const struct js_request *request)
{
    if (!js_reject_if_no_stream_support(request) &&
        !js_reject_below_feature_level(request, LEVEL_FOURTH, JS_ERR_RESTORE_FAILED,
                                       "restoring a stream")) {
        js_await_directory_read(request, check_name_and_create);
    }
}
