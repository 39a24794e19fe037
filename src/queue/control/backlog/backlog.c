/* Sends and serves requests for the backlog of a stream's consumers. The LANES_BACKLOG messages
 * are:
 *   request:  'q' | service blob | group u32 | stream u64 | consumer blob
 *   response: 'a' | service blob | found u8 | waiting u64 | out u64 | taken u64 */
#include "backlog/backlog.h"

#include "cluster_clock/cluster_clock.h"
#include "consumer/consumer.h"
#include "group/group.h"
#include "lanes/lanes.h"
#include "log/log.h"
#include "mem/mem.h"
#include "node/node_ext.h"

enum {
    BACKLOG_QUESTION = 'q',
    BACKLOG_ANSWER = 'a',
    BACKLOG_MESSAGE_MAX = 1024,
    /* Time for counting all consumers of a stream. The next request continues from these counts. */
    BACKLOG_COUNT_MS = 250,
    BACKLOG_TALLIES = 4096
};

/* Sends and serves backlog requests. Only the controller thread uses it. */
struct backlogs {
    struct lanes_handler handler;
    struct node_edge *edge;
    backlog_told_fn *told;
    void *self;
    struct buf message;
    clk_ns quiet_until; /* a count that takes too long is not logged before this time */

    /* Cached message counts, indexed by a hash of stream and consumer, so that a long backlog is
     * not recounted for every request. NULL until the first request. */
    struct kept_tally {
        uint64_t stream;
        struct consumer_tally tally;
    } * tallies;
};

struct backlog_look {
    struct backlogs *backlogs;
    struct table_txn *txn;
    struct bytes name; /* the stream's name while it is looked up, later the consumer's name */
    raft_node_id via;  /* the node to query */
    uint32_t group;
    uint64_t stream;
    uint32_t consumers;
    clk_ns until;
    uint32_t extra_steps; /* for consumer_count_soon */
    struct backlog backlog;
};

static enum err add_consumer_backlog(void *context, struct bytes name)
{
    struct backlog_look *look = context;
    struct consumer consumer;
    struct consumer_outlook outlook;
    uint64_t waiting = 0;
    if (look->consumers++ > 0 && loop_clock() > look->until) {
        return ERR_TIMEOUT;
    }
    TRY(consumer_get(look->txn, look->stream, name, &consumer));
    if (consumer.is_cursor) {
        return ERR_OK;
    }
    struct kept_tally *kept =
        &look->backlogs->tallies[(hash_u64(look->stream) + consumer.id) % BACKLOG_TALLIES];
    if (kept->stream != look->stream) {
        *kept = (struct kept_tally){.stream = look->stream};
    }
    clk_ms now_ms =
        cluster_clock_now_ms(node_clock(node_edge_node(look->backlogs->edge)), look->group);
    TRY(consumer_look(look->txn, &consumer, now_ms, &outlook));
    TRY(consumer_count_soon(look->txn, &consumer, &kept->tally, &look->extra_steps, &waiting));
    look->backlog.waiting += waiting + outlook.held;
    look->backlog.out += outlook.ack_pending;
    look->backlog.taken += consumer.taken - outlook.held;
    return ERR_OK;
}

static enum err look_at_backlog(void *context, struct table_txn *txn)
{
    struct backlog_look *look = context;
    struct stream stream;
    look->txn = txn;
    look->until = loop_clock() + CLK_MS(BACKLOG_COUNT_MS);
    TRY(stream_get(txn, look->stream, &stream));
    enum err err = look->name.len > 0
                       ? add_consumer_backlog(look, look->name)
                       : consumer_each(txn, look->stream, add_consumer_backlog, look);
    /* Workers create their consumer at startup, and none may have run yet. In that case all
     * messages of the stream count as waiting. */
    if (err == ERR_NOT_FOUND || (err == ERR_OK && look->consumers == 0)) {
        look->backlog = (struct backlog){.waiting = stream.messages};
        return ERR_OK;
    }
    struct stream_entry entry;
    if (err == ERR_TIMEOUT && look->until >= look->backlogs->quiet_until &&
        stream_get_entry(txn, look->stream, &entry) == ERR_OK) {
        look->backlogs->quiet_until = look->until + CLK_S(60);
        log_event(
            LOG_QUEUE_LIMIT_REACHED, "stream=%.*s limit=%d detail=%s",
            BYTES_PRINT(entry.config.name), BACKLOG_COUNT_MS,
            "milliseconds to count the backlog of all consumers; scale on STREAM/CONSUMER instead");
    }
    return err;
}

static struct writer begin_backlog_message(struct backlogs *backlogs, uint8_t what,
                                           struct bytes service)
{
    struct writer w = writer_from_start(&backlogs->message);
    write_u8(&w, what);
    write_blob(&w, service);
    return w;
}

static enum err send_backlog_message(struct backlogs *backlogs, raft_node_id to,
                                     const struct writer *w)
{
    return w->err != ERR_OK ? w->err
                            : lanes_send(node_lanes(backlogs->edge),
                                         (struct lanes_at){to, LANES_CONTROLLER_THREAD},
                                         LANES_BACKLOG, buf_bytes(&backlogs->message));
}

static enum err answer_backlog(struct backlogs *backlogs, raft_node_id to, struct bytes service,
                               struct reader *r)
{
    struct backlog_look look = {.backlogs = backlogs, .group = read_u32(r)};
    look.stream = read_u64(r);
    look.name = read_blob(r, CONSUMER_NAME_MAX);
    if (backlogs->tallies == NULL) {
        backlogs->tallies = mem_alloc_array(BACKLOG_TALLIES, sizeof(*backlogs->tallies));
    }
    bool found =
        reader_ok(r) && node_peek(backlogs->edge, look.group, look_at_backlog, &look) == ERR_OK;
    struct writer w = begin_backlog_message(backlogs, BACKLOG_ANSWER, service);
    write_u8(&w, found);
    write_u64(&w, look.backlog.waiting);
    write_u64(&w, look.backlog.out);
    write_u64(&w, look.backlog.taken);
    return send_backlog_message(backlogs, to, &w);
}

static void on_backlog_message(struct lanes_handler *handler, struct lanes_at from,
                               struct bytes body)
{
    struct backlogs *backlogs = CONTAINER_OF(handler, struct backlogs, handler);
    struct reader r = reader_of(body);
    uint8_t what = read_u8(&r);
    struct bytes service = read_blob(&r, BACKLOG_MESSAGE_MAX);
    if (what == BACKLOG_QUESTION) {
        /* on failure the requester retries */
        (void)answer_backlog(backlogs, from.node, service, &r);
        return;
    }
    bool found = read_u8(&r) == 1;
    struct backlog backlog = {.waiting = read_u64(&r)};
    backlog.out = read_u64(&r);
    backlog.taken = read_u64(&r);
    if (what == BACKLOG_ANSWER && reader_ok(&r)) {
        backlogs->told(backlogs->self, service, found ? &backlog : NULL);
    }
}

static enum err find_backlog_stream(void *context, struct table_txn *txn)
{
    struct backlog_look *look = context;
    struct stream_entry entry;
    struct group group;
    bool is_another = false;
    TRY(stream_entry_get(txn, look->name, &entry));
    if (entry.deleting) {
        return ERR_NOT_FOUND;
    }
    look->group = entry.group;
    look->stream = entry.id;
    TRY(group_get(txn, entry.group, &group));
    if (group_role_seen(&group, look->via) != RAFT_VOTER) {
        look->via = node_group_via(look->backlogs->edge, &group, &is_another);
    }
    return look->via == 0 ? ERR_NO_LEADER : ERR_OK;
}

enum err backlog_ask(struct backlogs *backlogs, struct bytes service, struct bytes queue)
{
    const size_t slash = bytes_find(queue, '/');
    struct backlog_look look = {.backlogs = backlogs,
                                .name = bytes_of(queue.data, slash),
                                .via = node_config(node_edge_node(backlogs->edge))->id};
    TRY(node_peek(backlogs->edge, 0, find_backlog_stream, &look));
    struct writer w = begin_backlog_message(backlogs, BACKLOG_QUESTION, service);
    write_u32(&w, look.group);
    write_u64(&w, look.stream);
    write_blob(&w, bytes_from(queue, slash < queue.len ? slash + 1 : slash));
    return send_backlog_message(backlogs, look.via, &w);
}

struct backlogs *backlogs_open(struct node_edge *edge, backlog_told_fn *told, void *self)
{
    struct backlogs *backlogs = mem_alloc(sizeof(*backlogs));
    *backlogs = (struct backlogs){
        .handler = {.message = on_backlog_message}, .edge = edge, .told = told, .self = self};
    buf_init(&backlogs->message, BACKLOG_MESSAGE_MAX);
    lanes_handle(node_lanes(edge), LANES_BACKLOG, &backlogs->handler);
    return backlogs;
}

void backlogs_close(struct backlogs *backlogs)
{
    lanes_handle(node_lanes(backlogs->edge), LANES_BACKLOG, NULL);
    buf_done(&backlogs->message);
    mem_free(backlogs->tallies);
    mem_free(backlogs);
}
