/* Buffers the node's own events and access log lines, and pushes them to the log store in batches.
 * See journal.h. */
#include "journal/journal.h"

#include "level/level.h"
#include "lines/packed.h"
#include "log/log_tap.h"
#include "mem/mem.h"
#include "metrics/metrics.h"
#include "mutex/mutex.h"
#include "request_pack/request_pack.h"
#include "text/text.h"

#include <pthread.h>

/* buffering delay, so that a burst of events needs only one sync */
#define FLUSH_DELAY      CLK_MS(250)
#define REQUESTS_SERVICE BYTES_LITERAL("flotilla-gateway")

enum {
    STAMP_BYTES = 24,
    /* with this many bytes buffered, lines are pushed without further delay */
    FLUSH_AT_ONCE_BYTES = 256 * 1024,
    /* limit on the lines of the buffered packs, so that they also fit in one batch as text */
    RENDERED_BYTES_MAX = 12 * 1024 * 1024
};

enum journal_log_kind {
    JOURNAL_EVENTS,
    JOURNAL_REQUESTS,
    JOURNAL_SOURCES
};

/* Buffers lines from any thread. At most one push to the log store is in progress. */
struct journal {
    /* The following fields belong to the controller thread. */
    struct node *node;
    struct ingest *ingest;
    struct loop_timer timer;
    struct ingest_push push;
    uint32_t pushed; /* number of lines in the push in progress; 0 if there is no push */
    void (*on_stopped)(void *self);
    void *on_stopped_self;

    pthread_mutex_t lock; /* guards all fields below */
    /* the controller thread; NULL if the journal is not started */
    struct node_edge *controller_thread;
    struct buf lines[JOURNAL_SOURCES]; /* events as lines of text, requests as packs */
    size_t rendered_bytes;             /* total length of the lines of the buffered packs */
    struct metric_counter lost;
    struct metric_entry entry;
};

/* Returns the number of buffered bytes. The caller holds the lock. */
static size_t buffered_bytes(const struct journal *journal)
{
    return journal->lines[JOURNAL_EVENTS].len + journal->lines[JOURNAL_REQUESTS].len;
}

/* Removes the first line from `*lines`, which consists of complete lines, and returns it without
 * its line feed. */
static struct bytes pop_first_line(struct bytes *lines)
{
    const struct bytes line = bytes_of(lines->data, bytes_find(*lines, '\n'));
    *lines = bytes_from(*lines, line.len + 1);
    return line;
}

/* ---- on the controller thread ---------------------------------------------------------------- */

static void schedule_flush(void *self);

static void begin_stream(struct journal *journal, struct bytes service, bool is_packed)
{
    struct label labels[] = {
        {LABEL_SERVICE, service},
        {BYTES_LITERAL("node"), bytes_of_str(node_config(journal->node)->name)},
        LABEL_PACKED};
    batch_begin_stream_unsanitized(&journal->push.writer, labels,
                                   COUNT_OF(labels) - (is_packed ? 0 : 1));
}

static void write_events(struct journal *journal, struct bytes lines)
{
    uint64_t time = 0;
    begin_stream(journal, BYTES_LITERAL("flotilla"), false);
    while (lines.len > 0) {
        const struct bytes line = pop_first_line(&lines);
        CHECK(line.len > STAMP_BYTES);
        uint64_t stamp = 0;
        time = text_parse_utc_ns(bytes_of(line.data, STAMP_BYTES), &stamp) == ERR_OK ? stamp : time;
        /* An event is stored without its leading timestamp, because every log viewer shows the time
         * anyway. */
        batch_add_line(&journal->push.writer, (int64_t)time, bytes_from(line, STAMP_BYTES + 1),
                       NULL, 0);
    }
}

static void write_packed_access_log(struct journal *journal, struct bytes packs)
{
    struct batch_writer *writer = &journal->push.writer;
    begin_stream(journal, REQUESTS_SERVICE, true);
    for (struct request_pack pack; request_pack_next(&packs, &pack);) {
        const uint32_t before = writer->lines;
        batch_add_line(writer, (int64_t)CLK_MS(pack.time_ms), pack.whole, NULL, 0);
        /* The metrics count entries, not packs. */
        *(writer->lines > before ? &writer->lines : &writer->refused) += pack.count - 1;
    }
}

/* Writes the access log as text, which nodes below feature level 3 can read. */
static void write_text_access_log(struct journal *journal, struct bytes packs)
{
    uint8_t scratch[REQUEST_LINE_BYTES_MAX];
    begin_stream(journal, REQUESTS_SERVICE, false);
    for (struct request_pack pack; request_pack_next(&packs, &pack);) {
        struct request_cursor cursor;
        for (request_cursor_init(&cursor, &pack); request_cursor_next(&cursor);) {
            batch_add_line(&journal->push.writer, (int64_t)CLK_MS(pack.time_ms),
                           request_line_render(&cursor.entry, scratch), NULL, 0);
        }
    }
}

static void on_journal_lines_stored(struct ingest_push *push, enum err err)
{
    struct journal *journal = CONTAINER_OF(push, struct journal, push);
    mutex_lock(&journal->lock);
    metric_add(&journal->lost, err == ERR_OK ? push->writer.refused : journal->pushed);
    mutex_unlock(&journal->lock);
    journal->pushed = 0;
    schedule_flush(journal);
}

/* Pushes the buffered lines to the log store. Returns false if no lines are buffered, or if
 * ingestion has no capacity now. */
static bool push_buffered_lines(struct journal *journal)
{
    const struct ingest_sender sender = {.name = BYTES_LITERAL("system:journal"), .is_own = true};
    struct buf taken[JOURNAL_SOURCES];
    mutex_lock(&journal->lock);
    const bool has_lines = buffered_bytes(journal) > 0;
    mutex_unlock(&journal->lock);
    if (!has_lines || ingest_begin(journal->ingest, node_duties(journal->node), &sender,
                                   &journal->push) != ERR_OK) {
        return false;
    }
    mutex_lock(&journal->lock);
    for (size_t i = 0; i < JOURNAL_SOURCES; i++) {
        taken[i] = journal->lines[i];
        buf_init(&journal->lines[i], taken[i].max);
    }
    journal->rendered_bytes = 0;
    mutex_unlock(&journal->lock);
    write_events(journal, buf_bytes(&taken[JOURNAL_EVENTS]));
    if (node_level(journal->node) >= LEVEL_THIRD) {
        write_packed_access_log(journal, buf_bytes(&taken[JOURNAL_REQUESTS]));
    } else {
        write_text_access_log(journal, buf_bytes(&taken[JOURNAL_REQUESTS]));
    }
    for (size_t i = 0; i < JOURNAL_SOURCES; i++) {
        buf_done(&taken[i]);
    }
    journal->pushed = journal->push.writer.lines + journal->push.writer.refused;
    journal->push.done = on_journal_lines_stored;
    ingest_commit(&journal->push);
    return true;
}

static void on_flush_timer(struct loop_timer *timer)
{
    struct journal *journal = CONTAINER_OF(timer, struct journal, timer);
    struct loop *loop = node_edge_loop(node_duties(journal->node));
    if (!push_buffered_lines(journal)) {
        loop_timer_after(loop, timer, FLUSH_DELAY, on_flush_timer);
    }
}

static void schedule_flush(void *self)
{
    struct journal *journal = self;
    struct loop *loop = node_edge_loop(node_duties(journal->node));
    mutex_lock(&journal->lock);
    const size_t bytes = buffered_bytes(journal);
    mutex_unlock(&journal->lock);
    if (journal->pushed > 0 || bytes == 0) {
        return;
    }
    if (bytes >= FLUSH_AT_ONCE_BYTES || !loop_timer_is_set(&journal->timer)) {
        loop_timer_after(loop, &journal->timer, bytes >= FLUSH_AT_ONCE_BYTES ? 0 : FLUSH_DELAY,
                         on_flush_timer);
    }
}

static void close_journal(void *self)
{
    struct journal *journal = self;
    loop_timer_cancel(node_edge_loop(node_duties(journal->node)), &journal->timer);
    if (journal->pushed > 0) {
        /* Only the callback is cancelled; the lines are still stored. */
        ingest_cancel(&journal->push);
    }
    if (push_buffered_lines(journal)) {
        ingest_cancel(&journal->push);
    }
    journal->pushed = 0;
    journal->on_stopped(journal->on_stopped_self);
}

/* ---- on any thread --------------------------------------------------------------------------- */

/* Schedules `fn` on the controller thread. The caller holds the lock. */
static void post_to_controller_thread(struct journal *journal, void (*fn)(void *self))
{
    NODE_EDGE_MUST_POST(journal->controller_thread, fn, journal);
}

/* Buffers the bytes, or returns false if they do not fit. The caller holds the lock. */
static bool buffer_log_data(struct journal *journal, enum journal_log_kind source,
                            struct bytes more)
{
    const size_t before = buffered_bytes(journal);
    if (buf_append(&journal->lines[source], more) != ERR_OK) {
        return false;
    }
    if (journal->controller_thread != NULL &&
        (before == 0 ||
         (before < FLUSH_AT_ONCE_BYTES && before + more.len >= FLUSH_AT_ONCE_BYTES))) {
        post_to_controller_thread(journal, schedule_flush);
    }
    return true;
}

static void buffer_event_line(void *self, struct bytes line)
{
    struct journal *journal = self;
    mutex_lock(&journal->lock);
    metric_add(&journal->lost, buffer_log_data(journal, JOURNAL_EVENTS, line) ? 0 : 1);
    mutex_unlock(&journal->lock);
}

void journal_add_access_log(void *self, struct bytes packs)
{
    struct journal *journal = self;
    size_t count = 0;
    size_t line_bytes = 0;
    struct request_pack pack;
    for (struct bytes rest = packs; request_pack_next(&rest, &pack);) {
        count += pack.count;
        line_bytes += pack.line_bytes;
    }
    mutex_lock(&journal->lock);
    if (journal->rendered_bytes + line_bytes <= RENDERED_BYTES_MAX &&
        buffer_log_data(journal, JOURNAL_REQUESTS, packs)) {
        journal->rendered_bytes += line_bytes;
    } else {
        metric_add(&journal->lost, count);
    }
    mutex_unlock(&journal->lock);
}

struct journal *journal_new(void)
{
    struct journal *journal = mem_alloc(sizeof(*journal));
    CHECK(pthread_mutex_init(&journal->lock, NULL) == 0);
    /* Events have their own buffer, so that a flood of requests cannot crowd them out. */
    buf_init(&journal->lines[JOURNAL_EVENTS], JOURNAL_BYTES_MAX / 4);
    buf_init(&journal->lines[JOURNAL_REQUESTS], JOURNAL_BYTES_MAX - JOURNAL_BYTES_MAX / 4);
    log_set_line_callback(buffer_event_line, journal);
    return journal;
}

void journal_free(struct journal *journal)
{
    log_set_line_callback(NULL, NULL);
    for (size_t i = 0; i < JOURNAL_SOURCES; i++) {
        buf_done(&journal->lines[i]);
    }
    (void)pthread_mutex_destroy(&journal->lock);
    mem_free(journal);
}

void journal_start(struct journal *journal, struct node *node, struct ingest *ingest)
{
    journal->node = node;
    journal->ingest = ingest;
    journal->entry = metric_of(METRIC_LOGS_OWN_LOST);
    journal->entry.metric = &journal->lost;
    metrics_add(node_metrics(node), &journal->entry);
    mutex_lock(&journal->lock);
    journal->controller_thread = node_duties(node);
    post_to_controller_thread(journal, schedule_flush);
    mutex_unlock(&journal->lock);
}

void journal_stop(struct journal *journal, void (*on_stopped)(void *self), void *self)
{
    journal->on_stopped = on_stopped;
    journal->on_stopped_self = self;
    mutex_lock(&journal->lock);
    post_to_controller_thread(journal, close_journal);
    journal->controller_thread = NULL;
    mutex_unlock(&journal->lock);
}
