/* Handles STREAM.SNAPSHOT: sends a stream with its consumers to a client, as an archive in chunks.
 *
 * The state and the consumers come from one transaction on the stream's home edge. The messages are
 * then read in steps, as fast as the client acknowledges chunks. That needs only this node's
 * replica, so a backup continues if the home moves. The final status is sent after the last
 * acknowledgement, so a lost chunk makes the backup fail. */
#include "clk/clk_now.h"
#include "crc/crc32c.h"
#include "jetstream_api/js_snapshot.h"
#include "jetstream_api/js_streams.h"
#include "jetstream_runtime/js_home.h"
#include "mem/mem.h"
#include "nats_archive/nats_archive.h"
#include "natsmsg/natsmsg_header.h"
#include "payloads/payloads.h"
#include "text/text.h"

#include <stdio.h>

#define SUBSCRIBER_WAIT  CLK_S(2)
#define SUBSCRIBER_PAUSE CLK_MS(5)
#define CHUNK_ACK_WAIT   CLK_S(15)

enum {
    BACKUP_CHUNK_MIN = 1024,
    BACKUP_CHUNK_DEFAULT = 128 * 1024,
    BACKUP_CHUNK_MAX = 1024 * 1024,
    BACKUP_WINDOW_MAX = 4 * 1024 * 1024,
    BACKUP_EXTENSIONS_MAX = 8,
    /* A restore writes a consumer's state in one operation, which has up to 27% of this size. */
    BACKUP_CONSUMER_JSON_MAX = 24 * 1024 * 1024,
    ACK_SUBJECT_MAX = STREAM_NAME_MAX + 64
};

struct js_backup {
    struct list link; /* in edge->backups */
    struct js_thread_state *edge;
    raft_group_id group;
    struct stream stream; /* as it was when the range to send was last set */
    uint64_t next;        /* the sequence number at which reading continues */
    uint32_t extensions;  /* how often the range may still be extended */
    int64_t clock_offset_ns;
    char *deliver_subject;
    char ack_prefix[ACK_SUBJECT_MAX];
    struct broker_sub acks;
    uint64_t chunk_size;
    uint64_t window; /* in chunks */
    uint64_t sent;
    uint64_t acked;
    clk_ns start_by;
    bool is_reading;
    bool is_complete; /* `framed` has the end of the archive */
    struct buf plain;
    struct buf framed;
    size_t framed_at; /* the bytes before this offset are sent */
    struct loop_timer timer;
    struct loop_call resume;
    struct payloads_read read;
    struct payloads_read_item items[PAYLOADS_READ_MAX];
    uint64_t times_ns[PAYLOADS_READ_MAX];
};

static void free_backup(struct js_backup *backup)
{
    payloads_read_end(&backup->read);
    broker_unsubscribe(backup->edge->broker, &backup->acks);
    loop_timer_cancel(backup->edge->loop, &backup->timer);
    loop_call_cancel(&backup->resume);
    list_remove(&backup->link);
    buf_done(&backup->plain);
    buf_done(&backup->framed);
    mem_free(backup->deliver_subject);
    mem_free(backup);
}

/* Sends the status that ends the backup, and frees the backup. */
static void end_backup(struct js_backup *backup, unsigned status, const char *description)
{
    struct writer w = writer_of(js_cleared_scratch_buffer(backup->edge));
    natsmsg_header_begin(&w, status, description);
    natsmsg_header_end(&w);
    js_publish_to_subscribers(backup->edge, bytes_of_str(backup->deliver_subject),
                              &(struct js_msg){.headers = buf_bytes(w.to)});
    free_backup(backup);
}

void js_backups_close(struct js_thread_state *edge)
{
    LIST_FOREACH_ENTRY_SAFE (struct js_backup, backup, &edge->backups, link) {
        end_backup(backup, 503, "The server is stopping");
    }
}

/* Moves the entries in backup->plain to the bytes that wait to be sent. */
static enum err frame_entries(struct js_backup *backup)
{
    struct writer w = writer_of(&backup->framed);
    if (backup->framed_at > 0) {
        buf_consume(&backup->framed, backup->framed_at);
        backup->framed_at = 0;
    }
    nats_archive_write_frames(&w, buf_bytes(&backup->plain));
    buf_recycle(&backup->plain, 2 * (size_t)PAYLOADS_READ_BYTES);
    return w.err;
}

/* ---- reading messages ------------------------------------------------------------------------ */

/* Selects the next messages into backup->items. At the end of the range, read.count stays 0.
 *
 * In a key-value bucket, a write during the backup may remove a key's value before it is read. The
 * range is then extended to the newer messages, so that the key is not missing. */
static enum err select_messages(void *context, struct table_txn *txn)
{
    struct js_backup *backup = context;
    struct stream stream;
    struct stream_cursor cursor;
    struct stream_msg_meta item;
    TRY(stream_get(txn, backup->stream.id, &stream));
    if (stream.born != backup->stream.born) {
        return ERR_NOT_FOUND;
    }
    stream_cursor_init(&cursor, txn, &stream,
                       &(struct stream_message_filter){.from = backup->next});
    while (backup->read.count < PAYLOADS_READ_MAX) {
        const enum err err = stream_cursor_next(&cursor, &item);
        if (err != ERR_OK) {
            return err_ignore(err, ERR_NOT_FOUND);
        }
        if (item.sequence > backup->stream.last) {
            const bool has_removals = stream.front_removals != backup->stream.front_removals ||
                                      stream.interior_removals != backup->stream.interior_removals;
            if (!has_removals || backup->extensions == 0) {
                break;
            }
            backup->extensions--;
            backup->stream = stream;
        }
        backup->times_ns[backup->read.count] = item.time_ns;
        backup->items[backup->read.count++] = (struct payloads_read_item){.seq = item.sequence};
    }
    return ERR_OK;
}

/* Adds the messages of the finished read to the archive, and ends the read. */
static enum err append_read_messages(struct js_backup *backup)
{
    struct writer w = writer_of(&backup->plain);
    for (uint32_t i = 0; i < backup->read.got && w.err == ERR_OK; i++) {
        const struct payloads_read_item *item = &backup->items[i];
        struct stream_message message;
        backup->next = item->seq + 1;
        if (item->err == ERR_OK && stream_message_decode(item->message, &message)) {
            nats_archive_write_entry(
                &w, &(struct nats_archive_entry){
                        .name = message.subject,
                        .time_ns = clk_shift(backup->times_ns[i], backup->clock_offset_ns),
                        .sequence = item->seq,
                        .headers = message.headers,
                        .data = message.data});
        } else if (item->err != ERR_NOT_FOUND) {
            w.err = ERR_CORRUPT;
        }
    }
    payloads_read_end(&backup->read);
    backup->is_reading = false;
    TRY(w.err);
    return frame_entries(backup);
}

static void on_backup_payloads_read(struct payloads_read *read);

/* Adds the next messages or the end to the archive, or starts to read them. */
static enum err extend_archive(struct js_backup *backup)
{
    struct node_edge *node_edge = backup->edge->node_edge;
    backup->read = (struct payloads_read){.group = backup->group,
                                          .stream = backup->stream.id,
                                          .born = backup->stream.born,
                                          .items = backup->items,
                                          .done = on_backup_payloads_read};
    TRY(node_peek(node_edge, backup->group, select_messages, backup));
    if (backup->read.count > 0) {
        backup->is_reading = true;
        return payloads_read(node_edge, &backup->read) ? append_read_messages(backup) : ERR_OK;
    }
    struct writer w = writer_of(&backup->plain);
    nats_archive_write_entry(&w, &(struct nats_archive_entry){.sequence = 0});
    backup->is_complete = true;
    TRY(w.err);
    return frame_entries(backup);
}

/* ---- sending --------------------------------------------------------------------------------- */

static void on_backup_timeout(struct loop_timer *timer)
{
    end_backup(CONTAINER_OF(timer, struct js_backup, timer), 408, "No Flow Response");
}

static void send_chunk(struct js_backup *backup, size_t len)
{
    char reply[ACK_SUBJECT_MAX + TEXT_U64_MAX];
    (void)snprintf(reply, sizeof(reply), "%s%llu", backup->ack_prefix,
                   (unsigned long long)backup->sent++);
    const struct js_msg chunk = {.reply = bytes_of_str(reply),
                                 .data = bytes_of(backup->framed.data + backup->framed_at, len)};
    backup->framed_at += len;
    js_publish_to_subscribers(backup->edge, bytes_of_str(backup->deliver_subject), &chunk);
}

/* Reads and sends until the window is full. `err` is the outcome of the previous step. */
static void continue_backup(struct js_backup *backup, enum err err)
{
    loop_timer_after(backup->edge->loop, &backup->timer, CHUNK_ACK_WAIT, on_backup_timeout);
    while (err == ERR_OK && !backup->is_reading && backup->sent - backup->acked < backup->window) {
        const size_t waiting = backup->framed.len - backup->framed_at;
        if (waiting < backup->chunk_size && !backup->is_complete) {
            err = extend_archive(backup);
        } else if (waiting > 0) {
            send_chunk(backup, min_u64(waiting, backup->chunk_size));
        } else {
            if (backup->acked == backup->sent) {
                end_backup(backup, 204, "");
            }
            return;
        }
    }
    if (err != ERR_OK) {
        end_backup(backup, 500,
                   err == ERR_NOT_FOUND ? "The stream was deleted or has left this server"
                                        : "A message cannot be read from any replica");
    }
}

static void on_backup_payloads_read(struct payloads_read *read)
{
    struct js_backup *backup = CONTAINER_OF(read, struct js_backup, read);
    continue_backup(backup, append_read_messages(backup));
}

static void resume_backup(struct loop_call *call)
{
    continue_backup(CONTAINER_OF(call, struct js_backup, resume), ERR_OK);
}

static bool on_chunk_ack(struct broker_sub *sub, const struct broker_msg *msg)
{
    struct js_backup *backup = CONTAINER_OF(sub, struct js_backup, acks);
    uint64_t number = 0;
    if (text_parse_u64(bytes_from(msg->subject, strlen(backup->ack_prefix)), &number) == ERR_OK &&
        number == backup->acked && number < backup->sent) {
        backup->acked++;
        loop_defer(backup->edge->loop, &backup->resume, resume_backup);
    }
    return true;
}

/* Clients subscribe only after the response. Their wildcard subscription for responses matches the
 * deliver subject too, but discards the chunks. */
static void await_subscriber(struct loop_timer *timer)
{
    struct js_backup *backup = CONTAINER_OF(timer, struct js_backup, timer);
    struct js_thread_state *edge = backup->edge;
    if (loop_now(edge->loop) < backup->start_by &&
        !broker_has_exact_interest(edge->broker, bytes_of_str(backup->deliver_subject))) {
        loop_timer_after(edge->loop, timer, SUBSCRIBER_PAUSE, await_subscriber);
    } else {
        continue_backup(backup, ERR_OK);
    }
}

/* ---- the state and the consumers ------------------------------------------------------------- */

const char *js_source_key(const struct stream_mirror_or_source *origin,
                          char dest[JS_SOURCE_KEY_MAX])
{
    const uint32_t crc = crc32c(crc32c(0, origin->filter.data, origin->filter.len),
                                origin->destinations.data, origin->destinations.len);
    (void)snprintf(dest, JS_SOURCE_KEY_MAX, "%.*s %08x", BYTES_PRINT(origin->name), crc);
    return dest;
}

struct archive_head_writer {
    const struct js_request *request;
    struct writer plain;
    struct buf json;
};

static enum err append_json_entry(struct archive_head_writer *head, struct bytes name)
{
    const struct nats_archive_entry entry = {.name = name,
                                             .time_ns =
                                                 CLK_MS(loop_wall_ms(head->request->edge->loop)),
                                             .data = buf_bytes(&head->json)};
    nats_archive_write_entry(&head->plain, &entry);
    buf_clear(&head->json);
    return head->plain.err;
}

static enum err append_state_entry(struct archive_head_writer *head,
                                   const struct js_stream_stats *state)
{
    const struct js_request *request = head->request;
    struct bytes list = request->stream->config.origins;
    struct json_out out;
    json_out_init(&out, &head->json, false);
    json_out_object(&out);
    js_out_stream_state_fields(&out, state);
    json_out_field_object(&out, JS_SOURCE_POSITIONS);
    for (struct stream_mirror_or_source origin; stream_origin_next(&list, &origin);) {
        struct stream_source_copy_position position;
        char key[JS_SOURCE_KEY_MAX];
        TRY(stream_source_position_get(request->txn, request->stream->id, &origin, &position));
        json_out_field_u64(&out, js_source_key(&origin, key), position.sequence);
    }
    json_out_object_end(&out);
    json_out_object_end(&out);
    TRY(out.err);
    return append_json_entry(head, BYTES_LITERAL(NATS_ARCHIVE_STATE));
}

static enum err append_consumer_entry(void *context, struct bytes name)
{
    struct archive_head_writer *head = context;
    char path[sizeof(NATS_ARCHIVE_CONSUMERS) + CONSUMER_NAME_MAX];
    struct json_out out;
    json_out_init(&out, &head->json, false);
    TRY(js_out_saved_consumer(&out, head->request, name));
    (void)snprintf(path, sizeof(path), NATS_ARCHIVE_CONSUMERS "%.*s", BYTES_PRINT(name));
    return append_json_entry(head, bytes_of_str(path));
}

/* Writes the archive up to its first message. */
static enum err write_archive_head(struct js_backup *backup, const struct js_request *request,
                                   const struct js_stream_stats *state)
{
    struct archive_head_writer head = {.request = request, .plain = writer_of(&backup->plain)};
    struct writer framed = writer_of(&backup->framed);
    buf_init(&head.json, BACKUP_CONSUMER_JSON_MAX);
    nats_archive_write_start(&framed);
    enum err err = append_state_entry(&head, state);
    if (err == ERR_OK && state->consumers > 0) {
        err = consumer_each(request->txn, request->stream->id, append_consumer_entry, &head);
    }
    buf_done(&head.json);
    TRY(err);
    return frame_entries(backup);
}

/* ---- the request ----------------------------------------------------------------------------- */

struct backup_options {
    struct bytes deliver_subject;
    uint64_t chunk_size;
    uint64_t window_size;
    bool no_consumers;
};

static struct js_backup *new_backup(const struct js_request *request,
                                    const struct backup_options *options,
                                    const struct stream *stream)
{
    struct js_thread_state *edge = request->edge;
    const struct stream_config *config = &request->stream->config;
    struct js_backup *backup = mem_alloc(sizeof(*backup));
    const uint64_t now_ns = CLK_MS(js_group_cluster_time_ms(request->home));
    const uint64_t chunk = options->chunk_size > 0 ? options->chunk_size : BACKUP_CHUNK_DEFAULT;
    const uint64_t window = options->window_size > 0 ? options->window_size : BACKUP_WINDOW_MAX;
    backup->edge = edge;
    backup->group = request->stream->group;
    backup->stream = *stream;
    /* An empty stream has no value to lose, and its state may rule out any message. */
    if (stream->messages > 0 && (config->max_per_subject > 0 || config->allow_rollup)) {
        backup->extensions = BACKUP_EXTENSIONS_MAX;
    }
    backup->clock_offset_ns = (int64_t)(js_group_time_to_wall_ns(request->home, now_ns) - now_ns);
    backup->deliver_subject = mem_dup_bytes(options->deliver_subject);
    backup->chunk_size = min_u64(max_u64(chunk, BACKUP_CHUNK_MIN), BACKUP_CHUNK_MAX);
    backup->window = max_u64(min_u64(window, BACKUP_WINDOW_MAX) / backup->chunk_size, 1);
    backup->start_by = loop_now(edge->loop) + SUBSCRIBER_WAIT;
    backup->acks = (struct broker_sub){.deliver = on_chunk_ack, .client = &edge->client};
    (void)snprintf(backup->ack_prefix, sizeof(backup->ack_prefix), "$JS.SNAPSHOT.ACK.%.*s.%016llx.",
                   BYTES_PRINT(config->name), (unsigned long long)rnd_u64(loop_rnd(edge->loop)));
    buf_init(&backup->plain, JS_SNAPSHOT_CONSUMERS_MAX);
    buf_init(&backup->framed, JS_SNAPSHOT_CONSUMERS_MAX + 2 * BACKUP_CHUNK_MAX);
    list_push_back(&edge->backups, &backup->link);
    return backup;
}

static void start_backup(const struct js_request *request, const struct backup_options *options)
{
    struct stream stream;
    struct js_stream_stats state;
    char filter[ACK_SUBJECT_MAX + 1];
    enum err err = js_stream_state_read(request, request->stream->id, &stream, &state);
    if (err != ERR_OK) {
        js_reject_with_err(request, err);
        return;
    }
    state.consumers = options->no_consumers ? 0 : state.consumers;
    struct js_backup *backup = new_backup(request, options, &stream);
    (void)snprintf(filter, sizeof(filter), "%s*", backup->ack_prefix);
    err = write_archive_head(backup, request, &state);
    if (err == ERR_FULL) {
        js_reject(request, JS_ERR_SNAPSHOT_FAILED,
                  "snapshot failed: the consumers exceed %d MiB, or one exceeds %d MiB; back up "
                  "the stream without consumers",
                  JS_SNAPSHOT_CONSUMERS_MAX >> 20, BACKUP_CONSUMER_JSON_MAX >> 20);
    } else if (err != ERR_OK ||
               broker_subscribe(request->edge->broker, &backup->acks, bytes_of_str(filter),
                                bytes_of(NULL, 0)) != ERR_OK) {
        js_reject(request, JS_ERR_UNAVAILABLE, NULL);
    } else {
        struct json_out *out = js_response_begin(request);
        js_out_stream_config(out, &request->stream->config);
        json_out_field_object(out, "state");
        js_out_stream_state_fields(out, &state);
        json_out_object_end(out);
        js_response_end(request);
        loop_timer_after(request->edge->loop, &backup->timer, SUBSCRIBER_PAUSE, await_subscriber);
        return;
    }
    free_backup(backup);
}

void js_on_stream_snapshot(const struct js_request *request)
{
    struct backup_options options = {.chunk_size = 0};
    size_t running = 0;
    json_t *root = js_body_parse(request->msg.data);
    bool ok = root != NULL;
    js_read_string_field(root, "deliver_subject", &options.deliver_subject, &ok);
    js_read_uint_field(root, "chunk_size", &options.chunk_size, &ok);
    js_read_uint_field(root, "window_size", &options.window_size, &ok);
    js_read_bool_field(root, "no_consumers", &options.no_consumers, &ok);
    LIST_FOREACH (link, &request->edge->backups) {
        running++;
    }
    if (!ok) {
        js_reject(request, JS_ERR_INVALID_JSON, NULL);
    } else if (options.deliver_subject.len > BROKER_SUBJECT_MAX ||
               !subject_is_literal(options.deliver_subject)) {
        js_reject(request, JS_ERR_SNAPSHOT_SUBJECT, NULL);
    } else if (running >= JS_SNAPSHOTS_MAX) {
        js_reject(request, JS_ERR_SNAPSHOT_FAILED,
                  "snapshot failed: %d backups are in progress; try again when one has ended",
                  JS_SNAPSHOTS_MAX);
    } else {
        start_backup(request, &options);
    }
    json_decref(root);
}
