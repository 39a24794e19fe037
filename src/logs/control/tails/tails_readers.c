/* Manages each tail from opening to closing, and the queue of messages for its reader.
 *
 *   edge:       tail_open         begun(), more(), tail_next ...      tail_close
 *                  |                  ^                                   |
 *   controller: wait --> search --> encode the history (a job)        release, free
 *
 * The edge thread releases a reader once no notification for that reader is pending on the edge
 * thread. */
#include "local_time/local_time.h"
#include "mutex/mutex.h"
#include "node/node_ext.h"
#include "tails/tails_priv.h"

#include <stdlib.h>

/* time limit of the history search; the client's handshake waits for that search */
#define HISTORY_TIME CLK_S(10)

enum {
    /* concurrent history searches; limited to leave capacity for other searches */
    HISTORIES_AT_ONCE = 4,
    QUERY_ARENA_CHUNK = 1024,
    QUERY_ARENA_MAX = 4 * 1024 * 1024,
    /* bytes of lines at which a message is full; may be exceeded by one line */
    MESSAGE_FULL_BYTES = 16 * 1024,
    MESSAGE_BYTES_MAX = 128 * 1024 * 1024,
    /* limit per reader: messages can be shared, but each reader has its own list */
    UNREAD_MESSAGES_MAX = 8192,
    /* limit on a reader's queued warnings, and on its list of dropped lines */
    NOTICES_BYTES_MAX = 16 * 1024
};

enum tail_reader_startup_stage {
    READER_WAITS,
    READER_SEARCHES,
    READER_ENCODES_HISTORY,
    READER_HAS_BEGUN
};

struct message_queue {
    struct buf pointers;
    size_t taken; /* bytes of `pointers` already consumed */
};

struct tail_reader {
    struct live_tail_service *tails;
    struct node_edge *edge;
    struct tail_shared_query *query;
    size_t text_bytes;

    /* The following fields belong to the edge thread. */
    struct live_tail *tail; /* NULL once the tail is closed */
    bool has_reported_start;
    bool gave_notices; /* true if the last item was a warning or drop report, so lines come next */
    struct tail_encoded_lines *given;
    struct buf given_notices;

    /* The following fields belong to the controller thread. Once the tail has begun, the edge
     * thread may read `shown`, `shown_count`, `err` and `why`. */
    struct list opening;
    enum tail_reader_startup_stage stage;
    bool is_released;
    struct search search;
    struct bytes text;
    const struct search_result *result;
    struct job job;
    uint64_t *shown; /* sorted id prefixes of the batches in the history, for skipping duplicates */
    size_t shown_count;
    enum err err;
    struct err_note why;

    /* The following fields are guarded by `tails->lock`. */
    struct list link; /* link in the query's `readers` list, until the tail is closed */
    bool is_closed;
    bool wants_wakeup; /* true if the edge thread must be notified of new data */
    bool is_wakeup_posted;
    struct message_queue history;
    struct message_queue live;
    size_t unread_bytes;
    struct buf warnings;
    struct buf dropped;
    uint64_t dropped_count;
};

/* ---- a reader's message queue ---------------------------------------------------------------- */

static size_t message_memory_cost(const struct tail_encoded_lines *message)
{
    return message->text.len + message->first.len + TAILS_ITEM_COST;
}

/* Releases a reference to `message`, which may be NULL. Frees the message after the last
 * reference. */
static void unref_message(struct live_tail_service *tails, struct tail_encoded_lines *message)
{
    if (message != NULL && atomic_fetch_sub(&message->references, 1) == 1) {
        tails->unread_bytes -= message_memory_cost(message);
        mem_free(message);
    }
}

static struct tail_encoded_lines *pop_message(struct tail_reader *reader)
{
    struct message_queue *queue =
        reader->history.pointers.len > 0 ? &reader->history : &reader->live;
    struct tail_encoded_lines *message = NULL;
    if (queue->pointers.len == 0) {
        return NULL;
    }
    memcpy(&message, queue->pointers.data + queue->taken, sizeof(void *));
    queue->taken += sizeof(void *);
    if (2 * queue->taken >= queue->pointers.len) {
        buf_consume(&queue->pointers, queue->taken);
        queue->taken = 0;
    }
    if (queue->pointers.len == 0) {
        buf_recycle(&queue->pointers, 1024);
    }
    reader->unread_bytes -= message_memory_cost(message);
    return message;
}

static void on_reader_wakeup(void *self);

/* Notifies the reader's edge thread, if the reader is waiting for data. The caller holds the
 * lock. */
static void wake_reader(struct tail_reader *reader)
{
    if (reader->wants_wakeup && !reader->is_closed) {
        reader->wants_wakeup = false;
        reader->is_wakeup_posted = true;
        NODE_EDGE_MUST_POST(reader->edge, on_reader_wakeup, reader);
    }
}

/* Queues a message for a reader, or counts its lines as dropped. A reader's backlog may be as large
 * as the memory that is still free, the same rule as in log ingestion. The caller holds the
 * lock. */
static void enqueue_or_drop_message(struct tail_reader *reader, struct message_queue *queue,
                                    struct tail_encoded_lines *message)
{
    struct live_tail_service *tails = reader->tails;
    bool has_capacity = reader->unread_bytes == 0 ||
                        reader->unread_bytes + tails->unread_bytes <= TAILS_UNREAD_BYTES;
    if (has_capacity &&
        buf_append(&queue->pointers, bytes_of(&message, sizeof(void *))) == ERR_OK) {
        message->references++;
        reader->unread_bytes += message_memory_cost(message);
    } else {
        reader->dropped_count += message->line_count;
        metric_add(&tails->dropped, message->line_count);
        enum err err = buf_append(&reader->dropped, message->first);
        (void)err; /* If the list is full, the dropped lines are only counted. */
    }
    wake_reader(reader);
}

/* Queues a warning for a reader, unless it repeats the last queued warning or does not fit. The
 * caller holds the lock. */
static void warn_reader(struct tail_reader *reader, const char *warning)
{
    struct bytes text = bytes_of_str(warning);
    size_t before = reader->warnings.len;
    struct reader waiting = reader_of(buf_bytes(&reader->warnings));
    struct bytes last = {0};
    while (reader_left(&waiting) > 0) {
        last = read_blob(&waiting, NOTICES_BYTES_MAX);
    }
    struct writer to = writer_of(&reader->warnings);
    if (!bytes_eq(last, text)) {
        write_blob(&to, text);
    }
    reader->warnings.len = to.err == ERR_OK ? reader->warnings.len : before;
    wake_reader(reader);
}

static void warn_query_readers(struct live_tail_service *tails, struct tail_shared_query *query,
                               const char *warning)
{
    mutex_lock(&tails->lock);
    LIST_FOREACH (link, &query->readers) {
        warn_reader(CONTAINER_OF(link, struct tail_reader, link), warning);
    }
    mutex_unlock(&tails->lock);
}

void tail_query_warn(struct live_tail_service *tails, struct tail_shared_query *query,
                     const char *warning)
{
    if (query != NULL) {
        warn_query_readers(tails, query, warning);
        return;
    }
    LIST_FOREACH (link, &tails->queries) {
        warn_query_readers(tails, CONTAINER_OF(link, struct tail_shared_query, link), warning);
    }
}

/* ---- encoding messages, on a worker thread --------------------------------------------------- */

void tail_encoder_init(struct tail_encoder *encoder, struct live_tail_service *tails)
{
    *encoder = (struct tail_encoder){.tails = tails};
    arena_init(&encoder->copies, 2 * MESSAGE_FULL_BYTES, MESSAGE_BYTES_MAX);
    buf_init(&encoder->lines, MESSAGE_BYTES_MAX);
    buf_init(&encoder->text, MESSAGE_BYTES_MAX);
}

void tail_encoder_done(struct tail_encoder *encoder)
{
    arena_done(&encoder->copies);
    buf_done(&encoder->lines);
    buf_done(&encoder->text);
}

void tail_encoder_add(struct tail_encoder *encoder, const struct search_line *line)
{
    struct search_line copy = *line;
    struct bytes *parts[] = {&copy.text, &copy.stream, &copy.metadata, &copy.parsed};
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        parts[i]->data = arena_dup(&encoder->copies, *parts[i]);
        /* A pipeline's output for one line is always below the arena's limit. */
        CHECK(parts[i]->data != NULL);
    }
    CHECK_OK(buf_append(&encoder->lines, bytes_of(&copy, sizeof(copy))));
    if (encoder->copies.used + encoder->lines.len >= MESSAGE_FULL_BYTES) {
        tail_encoder_flush(encoder);
    }
}

static struct tail_encoded_lines *encode_message(struct tail_encoder *encoder)
{
    const struct search_line *lines = (const void *)encoder->lines.data;
    size_t count = encoder->lines.len / sizeof(*lines);
    struct writer to = writer_of_cleared_buf(&encoder->text);
    write_u64(&to, (uint64_t)lines[0].time);
    write_blob(&to, lines[0].stream);
    size_t first = encoder->text.len;
    enum err err = encoder->query->write(lines, count, &encoder->text);
    CHECK(err == ERR_OK && to.err == ERR_OK);
    struct tail_encoded_lines *message = mem_resize(NULL, sizeof(*message) + encoder->text.len);
    struct bytes all =
        bytes_of(memcpy(message + 1, encoder->text.data, encoder->text.len), encoder->text.len);
    *message = (struct tail_encoded_lines){.references = 1,
                                           .batch = encoder->batch,
                                           .line_count = (uint32_t)count,
                                           .first = bytes_of(all.data, first),
                                           .text = bytes_from(all, first)};
    encoder->tails->unread_bytes += message_memory_cost(message);
    return message;
}

void tail_encoder_flush(struct tail_encoder *encoder)
{
    if (encoder->lines.len == 0) {
        return;
    }
    struct tail_encoded_lines *message = encode_message(encoder);
    mutex_lock(&encoder->tails->lock);
    if (encoder->only != NULL) {
        enqueue_or_drop_message(encoder->only, &encoder->only->history, message);
    } else {
        LIST_FOREACH_ENTRY (struct tail_reader, reader, &encoder->query->readers, link) {
            enqueue_or_drop_message(reader, &reader->live, message);
        }
    }
    mutex_unlock(&encoder->tails->lock);
    unref_message(encoder->tails, message);
    buf_clear(&encoder->lines);
    arena_reset(&encoder->copies);
}

/* ---- on the controller thread ---------------------------------------------------------------- */

static void free_reader(struct tail_reader *reader)
{
    struct live_tail_service *tails = reader->tails;
    search_cancel(&reader->search);
    tails->search_count -= reader->stage == READER_SEARCHES;
    list_remove(&reader->opening);
    reader->query->users--;
    for (struct tail_encoded_lines *message; (message = pop_message(reader)) != NULL;) {
        unref_message(tails, message);
    }
    unref_message(tails, reader->given);
    struct buf *buffers[] = {&reader->history.pointers, &reader->live.pointers, &reader->warnings,
                             &reader->dropped, &reader->given_notices};
    for (size_t i = 0; i < COUNT_OF(buffers); i++) {
        buf_done(buffers[i]);
    }
    mutex_lock(&tails->lock);
    tails->text_bytes -= reader->text_bytes;
    metric_gauge_set(&tails->open, --tails->reader_count);
    mutex_unlock(&tails->lock);
    mem_free(reader->shown);
    mem_free(reader);
    tails_schedule_update(tails);
}

static void on_reader_released(void *self)
{
    struct tail_reader *reader = self;
    reader->is_released = true;
    if (reader->stage != READER_ENCODES_HISTORY) {
        free_reader(reader);
    }
}

static void finish_reader_startup(struct tail_reader *reader, enum err err, const char *why)
{
    struct live_tail_service *tails = reader->tails;
    search_cancel(&reader->search);
    tails->search_count--;
    reader->stage = READER_HAS_BEGUN;
    reader->err = err_note_set(&reader->why, err, "%s", why);
    tails_schedule_update(tails);
    if (reader->is_released) {
        free_reader(reader);
        return;
    }
    mutex_lock(&tails->lock);
    reader->wants_wakeup = true;
    wake_reader(reader);
    mutex_unlock(&tails->lock);
}

static int compare_batch_ids(const void *a, const void *b)
{
    return (get_u64(a) > get_u64(b)) - (get_u64(a) < get_u64(b));
}

static void encode_history_job(struct job *job)
{
    struct tail_reader *reader = CONTAINER_OF(job, struct tail_reader, job);
    const struct search_result *result = reader->result;
    struct tail_encoder encoder;
    tail_encoder_init(&encoder, reader->tails);
    encoder.query = reader->query;
    encoder.only = reader;
    reader->shown = mem_alloc_array(result->line_count, sizeof(*reader->shown));
    for (size_t i = result->line_count; i > 0; i--) {
        tail_encoder_add(&encoder, &result->lines[i - 1]);
        reader->shown[reader->shown_count++] = get_u64(result->lines[i - 1].batch.bytes);
    }
    tail_encoder_flush(&encoder);
    tail_encoder_done(&encoder);
    qsort(reader->shown, reader->shown_count, sizeof(*reader->shown), compare_batch_ids);
}

static void on_history_encoded(struct job *job)
{
    finish_reader_startup(CONTAINER_OF(job, struct tail_reader, job), ERR_OK, "");
}

static void on_history_found(struct search *search, enum err err,
                             const struct search_result *result, const char *why)
{
    struct tail_reader *reader = CONTAINER_OF(search, struct tail_reader, search);
    if (err != ERR_OK) {
        finish_reader_startup(reader, err, why);
        return;
    }
    mutex_lock(&reader->tails->lock);
    for (size_t i = 0; i < result->warning_count; i++) {
        warn_reader(reader, result->warnings[i]);
    }
    mutex_unlock(&reader->tails->lock);
    reader->result = result;
    reader->stage = READER_ENCODES_HISTORY;
    reader->job =
        (struct job){.work = encode_history_job, .done = on_history_encoded, .rank = JOB_WEB};
    err = jobs_run(node_jobs(reader->tails->controller.edge), &reader->job);
    if (err != ERR_OK) {
        finish_reader_startup(reader, err, "the node is too busy to start a tail: try again");
    }
}

void tail_start_history_searches(struct live_tail_service *tails)
{
    while (!list_empty(&tails->openings) && tails->search_count < HISTORIES_AT_ONCE) {
        struct tail_reader *reader =
            CONTAINER_OF(tails->openings.next, struct tail_reader, opening);
        if (!tails_peers_have_acked(tails, reader->query->version) ||
            search_start(tails->searches, tails->controller.edge, &reader->search) != ERR_OK) {
            return; /* Retried when a peer acknowledges the subscription, or at the next tick. */
        }
        list_remove(&reader->opening);
        reader->stage = READER_SEARCHES;
        tails->search_count++;
    }
}

static struct tail_shared_query *find_or_add_shared_query(struct live_tail_service *tails,
                                                          struct tail_shared_query *own)
{
    LIST_FOREACH_ENTRY (struct tail_shared_query, query, &tails->queries, link) {
        if (query->users > 0 && query->write == own->write &&
            bytes_eq(buf_bytes(&query->text), buf_bytes(&own->text))) {
            tail_query_free(own);
            return query;
        }
    }
    own->version = ++tails->version;
    list_push_back(&tails->queries, &own->link);
    return own;
}

static void register_reader(void *self)
{
    struct tail_reader *reader = self;
    struct live_tail_service *tails = reader->tails;
    reader->query = find_or_add_shared_query(tails, reader->query);
    reader->query->users++;
    reader->text = buf_bytes(&reader->query->text);
    list_push_back(&tails->openings, &reader->opening);
    mutex_lock(&tails->lock);
    if (!reader->is_closed) {
        list_push_back(&reader->query->readers, &reader->link);
    }
    mutex_unlock(&tails->lock);
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        const struct tails_peer *peer = tails->peers[node];
        if (peer != NULL && peer->is_member && peer->is_unresponsive) {
            struct err_note warning;
            tails_format_unresponsive_warning(tails, node, &warning);
            mutex_lock(&tails->lock);
            warn_reader(reader, warning.text);
            mutex_unlock(&tails->lock);
        }
    }
    tails_schedule_update(tails);
}

/* ---- on the reader's edge thread ------------------------------------------------------------- */

void tail_query_free(struct tail_shared_query *query)
{
    logql_pipeline_free(query->pipeline);
    arena_done(&query->arena);
    buf_done(&query->text);
    buf_done(&query->selector);
    mem_free(query);
}

static enum err compile_tail_query(struct tail_shared_query *query, const struct live_tail *tail,
                                   struct err_note *note)
{
    query->write = tail->write;
    list_init(&query->readers);
    arena_init(&query->arena, QUERY_ARENA_CHUNK, QUERY_ARENA_MAX);
    buf_init(&query->text, QL_TEXT_MAX);
    buf_init(&query->selector, TAILS_SELECTOR_MAX);
    struct ql_query tree;
    TRY(ql_parse_with_time_source(&LOCAL_TIME_HOST, tail->query, QL_DIALECT_LOGQL, &query->arena,
                                  &tree, note));
    if (tree.log == NULL) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "a tail requires a log query, not a metric query: use only the "
                            "selector and pipeline stages");
    }
    tails_selector_write(tree.log->matchers, &query->selector);
    TRY(buf_append(&query->text, tail->query));
    return logql_pipeline_new(tree.log, LOGQL_PIPELINE_LINES, NULL, &query->pipeline, note);
}

static bool admit_reader(struct live_tail_service *tails, size_t text_bytes)
{
    mutex_lock(&tails->lock);
    bool has_capacity =
        tails->reader_count < TAILS_MAX && tails->text_bytes + text_bytes <= TAILS_TEXT_BYTES_MAX;
    if (has_capacity) {
        tails->text_bytes += text_bytes;
        metric_gauge_set(&tails->open, ++tails->reader_count);
    }
    mutex_unlock(&tails->lock);
    return has_capacity;
}

enum err tail_open(struct live_tail_service *tails, struct node_edge *edge, struct live_tail *tail,
                   struct err_note *note)
{
    struct tail_shared_query *query = mem_alloc(sizeof(*query));
    enum err err = compile_tail_query(query, tail, note);
    if (err == ERR_OK && !admit_reader(tails, tail->query.len)) {
        err = err_note_set(note, ERR_FULL,
                           "this node has reached its limit of %d tails or %d MiB of tail queries: "
                           "close some tails, or use another node",
                           TAILS_MAX, TAILS_TEXT_BYTES_MAX >> 20);
    }
    if (err != ERR_OK) {
        tail_query_free(query);
        return err;
    }
    struct tail_reader *reader = tail->reader = mem_alloc(sizeof(*reader));
    *reader = (struct tail_reader){
        .tails = tails, .edge = edge, .query = query, .text_bytes = tail->query.len, .tail = tail};
    reader->search = (struct search){.kind = SEARCH_QUERY,
                                     .texts = &reader->text,
                                     .text_count = 1,
                                     .grid = {.start = tail->start, .end = INT64_MAX},
                                     .limit = tail->limit,
                                     .backward = true,
                                     .time = HISTORY_TIME,
                                     .keeps_result = true,
                                     .done = on_history_found};
    list_init(&reader->link);
    list_init(&reader->opening);
    buf_init(&reader->history.pointers, TAILS_UNREAD_BYTES);
    buf_init(&reader->live.pointers, UNREAD_MESSAGES_MAX * sizeof(void *));
    buf_init(&reader->warnings, NOTICES_BYTES_MAX);
    buf_init(&reader->dropped, NOTICES_BYTES_MAX);
    buf_init(&reader->given_notices, NOTICES_BYTES_MAX);
    NODE_EDGE_MUST_POST(tails->controller.edge, register_reader, reader);
    return ERR_OK;
}

static void on_reader_wakeup(void *self)
{
    struct tail_reader *reader = self;
    mutex_lock(&reader->tails->lock);
    reader->is_wakeup_posted = false;
    mutex_unlock(&reader->tails->lock);
    if (reader->tail == NULL) {
        NODE_EDGE_MUST_POST(reader->tails->controller.edge, on_reader_released, reader);
    } else if (reader->has_reported_start) {
        reader->tail->more(reader->tail);
    } else {
        reader->has_reported_start = true;
        struct err_note why = reader->why; /* Copied, because the callback may close the tail. */
        reader->tail->begun(reader->tail, reader->err, why.text);
    }
}

static struct bytes take_warnings_or_drop_reports(struct tail_reader *reader, struct buf *notices)
{
    reader->given_notices = *notices;
    buf_init(notices, NOTICES_BYTES_MAX);
    return buf_bytes(&reader->given_notices);
}

/* Takes the reader's next item, and returns false if there is none. Warnings and drop reports
 * alternate with messages of log lines. The caller holds the lock. */
static bool pop_message_or_notices(struct tail_reader *reader, struct live_tail_item *item)
{
    bool has_notices = reader->warnings.len > 0 || reader->dropped_count > 0;
    reader->given = has_notices && !reader->gave_notices ? NULL : pop_message(reader);
    reader->gave_notices = reader->given == NULL && has_notices;
    if (reader->given != NULL) {
        item->message = reader->given->text;
    } else if (reader->warnings.len > 0) {
        item->warnings = take_warnings_or_drop_reports(reader, &reader->warnings);
    } else if (reader->dropped_count > 0) {
        item->dropped = take_warnings_or_drop_reports(reader, &reader->dropped);
        item->dropped_count = reader->dropped_count;
        reader->dropped_count = 0;
    }
    reader->wants_wakeup = reader->given == NULL && !has_notices && !reader->is_wakeup_posted;
    return reader->given != NULL || has_notices;
}

bool tail_next(struct live_tail *tail, struct live_tail_item *ret_item)
{
    struct tail_reader *reader = tail->reader;
    bool is_some = false;
    do {
        unref_message(reader->tails, reader->given);
        buf_done(&reader->given_notices);
        *ret_item = (struct live_tail_item){.dropped_count = 0};
        mutex_lock(&reader->tails->lock);
        is_some = pop_message_or_notices(reader, ret_item);
        mutex_unlock(&reader->tails->lock);
    } while (reader->given != NULL && reader->given->batch != 0 &&
             bsearch(&reader->given->batch, reader->shown, reader->shown_count,
                     sizeof(*reader->shown), compare_batch_ids) != NULL);
    return is_some;
}

void tail_close(struct live_tail *tail)
{
    struct tail_reader *reader = tail->reader;
    tail->reader = NULL;
    reader->tail = NULL;
    mutex_lock(&reader->tails->lock);
    reader->is_closed = true;
    list_remove(&reader->link);
    bool is_called = reader->is_wakeup_posted;
    mutex_unlock(&reader->tails->lock);
    if (!is_called) {
        NODE_EDGE_MUST_POST(reader->tails->controller.edge, on_reader_released, reader);
    }
}
