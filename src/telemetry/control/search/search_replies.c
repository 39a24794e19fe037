/* Implements the responding side of the LANES_SEARCH protocol: lists and reads local log files for
 * searches. See search_wire.h.
 *
 * Requests are served in order of arrival. Each search has only a few requests here at a time, so a
 * short search does not wait long. */
#include "jobs/jobs.h"
#include "node/node_ext.h"
#include "search/search_wire.h"

enum {
    /* Requests beyond the next two limits get no response, and the requesting node reports that
     * this node did not respond. */
    REPLIES_MAX = 4096,
    REPLIES_REQUEST_BYTES_MAX = 128 * 1024 * 1024,
    REPLIES_READY_BYTES_MAX = 8 * 1024 * 1024,
    REPLY_PIECE_BYTES = 256 * 1024
};

enum reply_state {
    REPLY_WAITS,
    REPLY_RUNS,
    REPLY_DROPPED, /* cancelled, but the job is still running */
    REPLY_READY,
    REPLY_OFFERED, /* the first piece of the response has been sent */
    REPLY_WANTED
};

struct search_incoming_call {
    struct list link;
    struct search_incoming_calls *replies;
    enum reply_state state;
    /* the bytes of `request.rest` are stored directly after this struct */
    struct search_peer_message request;
    size_t sent;
    /* While the job is running, the worker thread owns the following fields. */
    struct job job;
    struct log_file_with_reader source;
    struct logstore_file_info unit;
    enum err damage;
    struct buf response; /* empty if the request was malformed */
};

static void reply_free(struct search_incoming_call *reply)
{
    struct search_incoming_calls *replies = reply->replies;
    replies->count--;
    replies->request_bytes -= reply->request.rest.len;
    replies->ready_bytes -= reply->state >= REPLY_READY ? reply->response.len : 0;
    list_remove(&reply->link);
    buf_done(&reply->response);
    mem_free(reply);
}

static void reply_drop(struct search_incoming_call *reply)
{
    if (reply->state == REPLY_RUNS || reply->state == REPLY_DROPPED) {
        reply->state = REPLY_DROPPED;
        progress_cancel(&reply->job.progress);
    } else {
        reply_free(reply);
    }
}

/* ---- building responses ---------------------------------------------------------------------- */

static void mark_reply_ready(struct search_incoming_call *reply)
{
    reply->state = REPLY_READY;
    reply->replies->ready_bytes += reply->response.len;
}

static void build_log_file_list_reply(struct search_incoming_call *reply)
{
    struct search_incoming_calls *replies = reply->replies;
    struct reader from = reader_of(reply->request.rest);
    int64_t first = (int64_t)read_u64(&from);
    int64_t last = (int64_t)read_u64(&from);
    if (reader_ok(&from)) {
        struct node_status *status = mem_alloc(sizeof(*status));
        node_status_get(replies->edge, status);
        size_t count = 0;
        struct logstore_file_info *units =
            logstore_controller_list_files(replies->logs, first, last, &count);
        struct writer to = writer_of(&reply->response);
        search_encode_log_file_list(status->storage_id,
                                    logstore_controller_has_own_lines(replies->logs), units, count,
                                    &to);
        CHECK(to.err == ERR_OK);
        mem_free(units);
        mem_free(status);
    }
    mark_reply_ready(reply);
}

static void run_log_file_search_job(struct job *job)
{
    struct search_incoming_call *reply = CONTAINER_OF(job, struct search_incoming_call, job);
    struct log_file_with_reader *source = &reply->source;
    struct reader from = reader_of(reply->request.rest);
    struct search_request request;
    reply->unit = search_decode_log_file_info(&from);
    if (!search_request_read(&from, &request)) {
        return;
    }
    struct err_note note = {{0}};
    enum err err =
        logstore_controller_open_file(reply->replies->logs, &reply->unit, &source->file, &note);
    if (err != ERR_OK) {
        /* After any other open error the file may still be intact. */
        reply->damage = err == ERR_NOT_FOUND ? err : ERR_OK;
        search_write_open_error(err, &reply->response);
        return;
    }
    source->reader = source->reader != NULL ? source->reader : part_reader_new();
    reply->damage = search_log_file(&request, source, &reply->response);
    disk_close(source->file.file);
}

static void on_log_file_search_done(struct job *job)
{
    struct search_incoming_call *reply = CONTAINER_OF(job, struct search_incoming_call, job);
    struct search_incoming_calls *replies = reply->replies;
    replies->running--;
    if (reply->source.reader != NULL) {
        replies->readers[replies->reader_count++] = reply->source.reader;
    }
    metric_add(&replies->bytes_read, atomic_load(&job->progress.bytes));
    if (reply->damage == ERR_CORRUPT || reply->damage == ERR_IO) {
        (void)logstore_controller_report_corrupt(replies->logs, &reply->unit);
    } else if (reply->damage == ERR_NOT_FOUND &&
               logstore_controller_report_corrupt(replies->logs, &reply->unit)) {
        /* The store still lists the missing file, so retention did not delete it. */
        search_write_open_error(ERR_IO, &reply->response);
    }
    /* Apart from reply_drop, only the node's shutdown cancels a job, so no response is needed in
     * either case. */
    if (reply->state == REPLY_DROPPED || reply->damage == ERR_CANCELED) {
        reply_free(reply);
    } else {
        mark_reply_ready(reply);
    }
    replies_send_ready_and_start_queued(replies);
    replies->on_job_done(replies);
}

/* Starts the job that reads the requested log file. If the worker pool does not accept the job, the
 * next tick retries. */
static void reply_start_reading(struct search_incoming_call *reply)
{
    struct search_incoming_calls *replies = reply->replies;
    struct rnd *rnd = loop_rnd(node_edge_loop(replies->edge));
    bool has_reader = replies->reader_count > 0;
    reply->source = (struct log_file_with_reader){
        .reader = has_reader ? replies->readers[replies->reader_count - 1] : NULL,
        .progress = &reply->job.progress,
        .seed = {rnd_u64(rnd), rnd_u64(rnd)}};
    reply->job.work = run_log_file_search_job;
    reply->job.done = on_log_file_search_done;
    reply->job.rank = JOB_SEARCH;
    if (jobs_run(node_jobs(replies->edge), &reply->job) == ERR_OK) {
        reply->state = REPLY_RUNS;
        replies->running++;
        replies->reader_count -= has_reader ? 1 : 0;
    }
}

/* ---- sending --------------------------------------------------------------------------------- */

static enum err reply_send_piece(struct search_incoming_call *reply, size_t most)
{
    struct bytes piece = bytes_from(buf_bytes(&reply->response), reply->sent);
    piece.len = piece.len < most ? piece.len : most;
    struct buf message;
    buf_init(&message, WIRE_HEAD_BYTES + sizeof(uint32_t) + piece.len);
    struct writer to = writer_of(&message);
    write_u8(&to, WIRE_PIECE);
    write_u64(&to, reply->request.tag);
    write_u32(&to, (uint32_t)reply->response.len);
    write_raw(&to, piece);
    CHECK(to.err == ERR_OK);
    enum err err = search_send_message(node_lanes(reply->replies->edge), reply->request.from,
                                       buf_bytes(&message));
    buf_done(&message);
    reply->sent += err == ERR_OK ? piece.len : 0;
    return err;
}

static void reply_send(struct search_incoming_call *reply)
{
    enum err err = ERR_OK;
    if (reply->state == REPLY_READY) {
        err = reply_send_piece(reply, WIRE_FIRST_PIECE_BYTES);
        reply->state = err == ERR_OK ? REPLY_OFFERED : REPLY_READY;
    }
    while (err == ERR_OK && reply->state == REPLY_WANTED && reply->sent < reply->response.len) {
        err = reply_send_piece(reply, REPLY_PIECE_BYTES);
    }
    if (err == ERR_OK && reply->sent == reply->response.len) {
        reply_free(reply);
    }
}

void replies_send_ready_and_start_queued(struct search_incoming_calls *replies)
{
    LIST_FOREACH_ENTRY_SAFE (struct search_incoming_call, reply, &replies->all, link) {
        if (reply->state >= REPLY_READY) {
            reply_send(reply);
        }
    }
    LIST_FOREACH_ENTRY_SAFE (struct search_incoming_call, reply, &replies->all, link) {
        if (reply->state != REPLY_WAITS || replies->ready_bytes >= REPLIES_READY_BYTES_MAX) {
            continue;
        }
        if (reply->request.kind == WIRE_LIST) {
            build_log_file_list_reply(reply);
            reply_send(reply);
        } else if (replies->running < REPLIES_AT_ONCE) {
            reply_start_reading(reply);
        }
    }
}

/* ---- handling messages and events ------------------------------------------------------------ */

static void replies_add(struct search_incoming_calls *replies,
                        const struct search_peer_message *request)
{
    if (replies->count == REPLIES_MAX || request->rest.len == 0 ||
        replies->request_bytes + request->rest.len > REPLIES_REQUEST_BYTES_MAX) {
        return;
    }
    struct search_incoming_call *reply = mem_alloc(sizeof(*reply) + request->rest.len);
    reply->replies = replies;
    reply->request = *request;
    reply->request.rest.data = memcpy(reply + 1, request->rest.data, request->rest.len);
    buf_init(&reply->response, UNIT_RESPONSE_BYTES_MAX);
    list_push_back(&replies->all, &reply->link);
    replies->count++;
    replies->request_bytes += request->rest.len;
}

static struct search_incoming_call *replies_find(struct search_incoming_calls *replies,
                                                 const struct search_peer_message *message)
{
    LIST_FOREACH_ENTRY (struct search_incoming_call, reply, &replies->all, link) {
        if (reply->request.from == message->from && reply->request.tag == message->tag) {
            return reply;
        }
    }
    return NULL;
}

void replies_on_message(struct search_incoming_calls *replies,
                        const struct search_peer_message *message)
{
    struct search_incoming_call *reply = replies_find(replies, message);
    if (reply == NULL && (message->kind == WIRE_LIST || message->kind == WIRE_READ)) {
        replies_add(replies, message);
    } else if (reply != NULL && message->kind == WIRE_MORE && reply->state == REPLY_OFFERED) {
        reply->state = REPLY_WANTED;
    } else if (reply != NULL && message->kind == WIRE_CANCEL) {
        reply_drop(reply);
    }
    replies_send_ready_and_start_queued(replies);
}

void replies_drop_for_node(struct search_incoming_calls *replies, raft_node_id node)
{
    LIST_FOREACH_ENTRY_SAFE (struct search_incoming_call, reply, &replies->all, link) {
        if (node == 0 || reply->request.from == node) {
            reply_drop(reply);
        }
    }
    replies_send_ready_and_start_queued(replies);
}

void replies_send_heartbeats_and_retry(struct search_incoming_calls *replies)
{
    LIST_FOREACH_ENTRY (const struct search_incoming_call, reply, &replies->all, link) {
        if (reply->state != REPLY_DROPPED) {
            (void)search_send_bodyless_message(node_lanes(replies->edge), reply->request.from,
                                               WIRE_HEARTBEAT, reply->request.tag);
        }
    }
    replies_send_ready_and_start_queued(replies);
    while (replies->count == 0 && replies->reader_count > 0) {
        part_reader_free(replies->readers[--replies->reader_count]);
    }
}
