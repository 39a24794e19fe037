/* Tracks the dead-letter streams that have messages, for the list of problems.
 *
 * Each edge thread tracks the streams whose home it is. It reads the newest dead letter of each for
 * the consumer and the reason, one at a time. */
#include "jetstream_runtime/js_metrics.h"

#include "consumer/consumer.h"
#include "jetstream_runtime/js_home.h"
#include "mem/mem.h"
#include "mutex/mutex.h"
#include "natsmsg/natsmsg_dead_letter.h"
#include "natsmsg/natsmsg_header.h"
#include "payloads/payloads.h"
#include "problem/problem_list.h"
#include "text/text.h"

#include <stdio.h>

enum {
    WATCHED_STREAMS_MAX = 256, /* per edge thread */
    REASON_MAX = 200
};

struct watched_stream {
    struct list link;
    raft_group_id group;
    uint64_t id;
    uint64_t born;
    bool is_current;   /* the refresh in progress has found dead letters */
    uint64_t read_seq; /* the dead letter that `consumer` and `reason` are from; 0 if none */
    uint64_t messages;
    clk_ms first_ms;
    char origin[STREAM_NAME_MAX + 1]; /* the name without "-dead" */
    char consumer[CONSUMER_NAME_MAX + 1];
    char reason[REASON_MAX + 1];
};

struct js_dead_letter_watch {
    pthread_mutex_t lock; /* held by the edge thread to change `streams`, and by others to read */
    struct list streams;
    size_t count;
    struct watched_stream *reading; /* NULL unless `read` is in progress */
    struct payloads_read_item item;
    struct payloads_read read;
};

struct watch_refresh {
    struct js_dead_letter_watch *watch;
    struct js_group_owner_state *home;
    struct table_txn *txn;
    bool is_finished;
};

static void copy_cut_text(char *dest, size_t size, struct bytes text)
{
    text = text_truncate(text, size - 1);
    (void)snprintf(dest, size, "%.*s", BYTES_PRINT(text));
}

/* Returns an empty slice if the message has no such header. */
static struct bytes header_value(const struct stream_message *message, const char *name)
{
    struct bytes value;
    return natsmsg_find_field(message->headers, bytes_of_str(name), &value) ? value
                                                                            : BYTES_LITERAL("");
}

static void on_newest_letter_read(struct payloads_read *read)
{
    struct js_dead_letter_watch *watch = CONTAINER_OF(read, struct js_dead_letter_watch, read);
    struct watched_stream *stream = watch->reading;
    struct stream_message message;
    if (watch->item.err == ERR_OK && stream_message_decode(watch->item.message, &message)) {
        const struct bytes detail = header_value(&message, NATSMSG_LETTER_HEADER "Detail");
        mutex_lock(&watch->lock);
        copy_cut_text(stream->consumer, sizeof(stream->consumer),
                      header_value(&message, NATSMSG_LETTER_HEADER "Consumer"));
        copy_cut_text(stream->reason, sizeof(stream->reason),
                      detail.len > 0 ? detail
                                     : header_value(&message, NATSMSG_LETTER_HEADER "Reason"));
        mutex_unlock(&watch->lock);
    }
    stream->read_seq = watch->item.seq; /* an unreadable message is not tried again */
    watch->reading = NULL;
    payloads_read_end(read);
}

/* Starts to read the stream's newest dead letter, unless it has been read. */
static void read_newest_letter(struct watch_refresh *refresh, const struct stream *state,
                               struct watched_stream *stream)
{
    struct js_dead_letter_watch *watch = refresh->watch;
    struct stream_last_message_search search = {.rows = STREAM_STEP_ROWS};
    struct stream_msg_meta newest;
    enum err err = stream_msg_meta_get(refresh->txn, state, state->last, &newest);
    if (err == ERR_NOT_FOUND) {
        err = stream_get_last_msg(refresh->txn, state, BYTES_LITERAL(">"), &search, &newest);
    }
    if (err != ERR_OK || newest.sequence == stream->read_seq) {
        return;
    }
    if (watch->reading != NULL) {
        refresh->is_finished = false;
        return;
    }
    watch->reading = stream;
    watch->item = (struct payloads_read_item){.seq = newest.sequence};
    watch->read = (struct payloads_read){.group = stream->group,
                                         .stream = stream->id,
                                         .born = stream->born,
                                         .items = &watch->item,
                                         .count = 1,
                                         .done = on_newest_letter_read};
    if (payloads_read(refresh->home->edge->node_edge, &watch->read)) {
        on_newest_letter_read(&watch->read);
    }
}

/* Returns NULL if there is no capacity for another stream. The caller holds the lock. */
static struct watched_stream *find_or_add_watched_stream(const struct watch_refresh *refresh,
                                                         const struct stream *state)
{
    struct js_dead_letter_watch *watch = refresh->watch;
    const raft_group_id group = refresh->home->group;
    LIST_FOREACH_ENTRY (struct watched_stream, stream, &watch->streams, link) {
        if (stream->group == group && stream->id == state->id && stream->born == state->born) {
            return stream;
        }
    }
    if (watch->count == WATCHED_STREAMS_MAX) {
        return NULL;
    }
    struct watched_stream *stream = mem_alloc(sizeof(*stream));
    *stream = (struct watched_stream){.group = group, .id = state->id, .born = state->born};
    list_push_back(&watch->streams, &stream->link);
    watch->count++;
    return stream;
}

static enum err watch_if_dead_letters(void *context, const struct stream *state)
{
    const struct bytes suffix = BYTES_LITERAL("-dead");
    struct watch_refresh *refresh = context;
    const struct js_cached_stream *cached = js_stream_by_id(refresh->home->edge, state->id);
    if (state->messages == 0 || cached == NULL || cached->name.len <= suffix.len ||
        !bytes_eq(bytes_from(cached->name, cached->name.len - suffix.len), suffix)) {
        return ERR_OK;
    }
    mutex_lock(&refresh->watch->lock);
    struct watched_stream *stream = find_or_add_watched_stream(refresh, state);
    if (stream != NULL) {
        stream->is_current = true;
        stream->messages = state->messages;
        stream->first_ms = js_group_time_to_wall_ns(refresh->home, state->first_ns) / CLK_MS(1);
        copy_cut_text(stream->origin, sizeof(stream->origin),
                      bytes_of(cached->name.data, cached->name.len - suffix.len));
    }
    mutex_unlock(&refresh->watch->lock);
    if (stream != NULL) {
        read_newest_letter(refresh, state, stream);
    }
    return ERR_OK;
}

bool js_dead_letter_watch_refresh(struct js_dead_letter_watch *watch,
                                  struct js_group_owner_state *home, struct table_txn *txn)
{
    struct watch_refresh refresh = {.watch = watch, .home = home, .txn = txn, .is_finished = true};
    if (txn != NULL && stream_each(txn, watch_if_dead_letters, &refresh) != ERR_OK) {
        refresh.is_finished = false;
    }
    LIST_FOREACH_ENTRY_SAFE (struct watched_stream, stream, &watch->streams, link) {
        if (stream->group != home->group || stream->is_current) {
            stream->is_current = false;
            continue;
        }
        if (watch->reading == stream) {
            watch->reading = NULL;
            payloads_read_end(&watch->read);
        }
        mutex_lock(&watch->lock);
        list_remove(&stream->link);
        watch->count--;
        mutex_unlock(&watch->lock);
        mem_free(stream);
    }
    return refresh.is_finished;
}

static const char *text_or_unknown(const char *text)
{
    return text[0] != '\0' ? text : "unknown";
}

void js_dead_letter_watch_find_problems(struct js_dead_letter_watch *watch,
                                        struct problem_list *found)
{
    mutex_lock(&watch->lock);
    LIST_FOREACH_ENTRY (const struct watched_stream, stream, &watch->streams, link) {
        problem_add(found,
                    &(struct problem){
                        .code = PROBLEM_DEAD_LETTERS,
                        .subject = bytes_of_str(stream->origin),
                        .since_ms = stream->first_ms,
                        .params = {PROBLEM_NUMBER("messages", stream->messages),
                                   PROBLEM_STRING("consumer", text_or_unknown(stream->consumer)),
                                   PROBLEM_STRING("reason", text_or_unknown(stream->reason))}});
    }
    mutex_unlock(&watch->lock);
}

struct js_dead_letter_watch *js_dead_letter_watch_new(void)
{
    struct js_dead_letter_watch *watch = mem_alloc(sizeof(*watch));
    CHECK(pthread_mutex_init(&watch->lock, NULL) == 0);
    list_init(&watch->streams);
    return watch;
}

void js_dead_letter_watch_free(struct js_dead_letter_watch *watch)
{
    CHECK(watch->count == 0);
    (void)pthread_mutex_destroy(&watch->lock);
    mem_free(watch);
}
