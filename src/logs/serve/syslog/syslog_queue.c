/* Queues received syslog messages and pushes them to the log store.
 *
 * Only one batch is in flight at a time, so the lines keep their order; the next batch has the
 * messages received meanwhile. A batch that fails in the store is resent, and may then be stored
 * twice. */
#include "ingest/ingest_service.h"
#include "syslog/syslog_priv.h"

#define SYSLOG_BUSY_PAUSE   CLK_MS(20)
#define SYSLOG_FAILED_PAUSE CLK_S(1)
/* A timestamp this close to the end of the retention period could expire before it is stored. */
#define SYSLOG_EXPIRY_MARGIN_MS 60000

enum {
    /* batch size limit: about the bytes that an edge thread encodes in a few milliseconds */
    SYSLOG_BATCH_LIMIT = 1024 * 1024,
    SYSLOG_QUEUE_KEPT = 64 * 1024
};

void syslog_queue_add(struct syslog *frontend, struct bytes service, struct bytes host,
                      struct bytes message, bool is_truncated)
{
    metric_add(&frontend->counts[SYSLOG_TRUNCATED], is_truncated);
    const int64_t now = (int64_t)CLK_MS(loop_wall_ms(frontend->loop));
    const bool is_same_moment =
        now <= frontend->last_time && frontend->last_time - now < (int64_t)CLK_S(1);
    frontend->last_time = is_same_moment ? frontend->last_time + 1 : now;
    struct writer out = writer_of(&frontend->queue);
    write_blob(&out, service);
    write_u64(&out, (uint64_t)frontend->last_time);
    write_u8(&out, is_truncated);
    write_blob(&out, host);
    write_blob(&out, message);
    CHECK(out.err == ERR_OK);
    syslog_schedule_processing(frontend);
}

static void on_push_retry_timer(struct loop_timer *timer)
{
    syslog_schedule_processing(CONTAINER_OF(timer, struct syslog, retry));
}

static void schedule_push_retry(struct syslog *frontend, clk_ns pause)
{
    loop_timer_after(frontend->loop, &frontend->retry, pause, on_push_retry_timer);
}

static void on_syslog_batch_stored(struct ingest_push *push, enum err err)
{
    struct syslog *frontend = CONTAINER_OF(push, struct syslog, push);
    if (err == ERR_OK) {
        syslog_count_and_log_dropped(frontend, SYSLOG_REFUSED, push->writer.refused, NULL,
                                     push->writer.why.text);
    } else if (frontend->stop_by != 0) {
        syslog_count_and_log_dropped(frontend, SYSLOG_NOT_STORED, frontend->sent_count, NULL,
                                     err_text(err));
    } else {
        frontend->sent_bytes = 0;
        schedule_push_retry(frontend, SYSLOG_FAILED_PAUSE);
    }
    buf_consume(&frontend->queue, frontend->sent_bytes);
    frontend->sent_bytes = 0;
    if (frontend->queue.len == 0) {
        buf_recycle(&frontend->queue, SYSLOG_QUEUE_KEPT);
    }
    syslog_schedule_processing(frontend);
}

static int64_t utc_offset_in_zone(struct bytes zone, int64_t time_s)
{
    return timezone_period_at(zone, time_s).offset_s;
}

/* Completes the messages of one sender, which begin at offset `start` of the batch. */
static void attribute_messages(struct syslog *frontend, struct bytes service, size_t start)
{
    struct batch_writer *writer = &frontend->push.writer;
    if (service.len > 0) {
        const struct ingest_service sender = {
            .name = service, .protects_all_projects = ingest_protects_all_projects(frontend->edge)};
        ingest_attribute_batch(&sender, writer, start);
    }
    /* The next sender must not continue the last stream. */
    batch_begin_encoded_stream(writer, BYTES_LITERAL(""));
}

static void push_syslog_queue(struct syslog *frontend)
{
    const struct ingest_sender sender = {.name = BYTES_LITERAL("syslog"), .may_resend = false};
    struct batch_writer *writer = &frontend->push.writer;
    if (ingest_begin(frontend->cfg.ingest, frontend->edge, &sender, &frontend->push) != ERR_OK) {
        schedule_push_retry(frontend, SYSLOG_BUSY_PAUSE);
        return;
    }
    struct reader from = reader_of(buf_bytes(&frontend->queue));
    const int64_t oldest_ms =
        (int64_t)loop_wall_ms(frontend->loop) - (int64_t)frontend->cfg.retention_ms;
    struct syslogmsg_default_time_and_host arrival = {
        .oldest = (oldest_ms + SYSLOG_EXPIRY_MARGIN_MS) * 1000000,
        .offset_s = frontend->zone_len > 0 ? utc_offset_in_zone : NULL,
        .zone = {frontend->zone, frontend->zone_len}};
    struct bytes service = BYTES_LITERAL("");
    size_t start = writer->to->len;
    while (reader_left(&from) > 0 && writer->to->len < SYSLOG_BATCH_LIMIT) {
        const struct bytes next = read_blob(&from, SIZE_MAX);
        if (!bytes_eq(next, service)) {
            attribute_messages(frontend, service, start);
            service = next;
            start = writer->to->len;
        }
        arrival.time = (int64_t)read_u64(&from);
        arrival.is_truncated = read_u8(&from) != 0;
        arrival.host = read_blob(&from, NET_IP_TEXT_MAX);
        syslogmsg_parse_into_batch(read_blob(&from, SYSLOGMSG_MAX), &arrival, writer);
    }
    attribute_messages(frontend, service, start);
    frontend->sent_bytes = frontend->queue.len - reader_left(&from);
    frontend->sent_count = writer->lines;
    frontend->push.done = on_syslog_batch_stored;
    ingest_commit(&frontend->push);
}

static void process_syslog_queue(struct loop_call *call)
{
    struct syslog *frontend = CONTAINER_OF(call, struct syslog, work);
    syslog_conns_resume(frontend);
    if (frontend->queue.len > 0) {
        if (frontend->sent_bytes == 0 && !loop_timer_is_set(&frontend->retry)) {
            push_syslog_queue(frontend);
        }
    } else if (!list_empty(&frontend->waiting)) {
        /* Poll until the ACL tokens are loaded. */
        schedule_push_retry(frontend, SYSLOG_BUSY_PAUSE);
    } else if (frontend->stop_by != 0 && frontend->sockets == 0 && frontend->conn_count == 0) {
        loop_timer_cancel(frontend->loop, &frontend->retry);
        loop_timer_cancel(frontend->loop, &frontend->idle_timer);
        loop_call_cancel(&frontend->work);
        buf_done(&frontend->queue);
        frontend->on_stopped(frontend->on_stopped_self);
    }
}

void syslog_schedule_processing(struct syslog *frontend)
{
    loop_defer(frontend->loop, &frontend->work, process_syslog_queue);
}

void syslog_queue_init(struct syslog *frontend)
{
    buf_init(&frontend->queue, SYSLOG_UDP_QUEUE_LIMIT + 2 * SYSLOGMSG_MAX);
}
