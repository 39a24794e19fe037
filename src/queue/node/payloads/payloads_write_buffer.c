/* Implements the tail, the in-memory buffer of the newest messages.
 *
 * The apply thread appends at the end. Only the thread that holds the `writing` mutex removes
 * messages from the front, so that thread may use a message without holding `lock`. */
#include "mutex/mutex.h"
#include "payloads/payloads_priv.h"

#include <time.h>

enum {
    MESSAGE_OVERHEAD = 24, /* per-message memory overhead: the allocator's, plus one pointer */
    WRITE_MESSAGES = 2048,
    /* A flush that must complete waits for about 2 s for the confirmation of offloaded messages. */
    CONFIRMATION_POLLS = 100,
    CONFIRMATION_POLL_NS = 20 * 1000 * 1000
};

struct buffered_message {
    uint64_t seq;
    uint64_t at;          /* value of payloads->put_bytes before this message was added */
    uint64_t transaction; /* number of the store transaction that wrote the message's rows */
    size_t size;
    uint8_t bytes[];
};

/* The buffered messages of one stream. A tail is never empty. */
struct stream_write_buffer {
    struct map_node by_key;
    struct list link;
    struct blocks_stream_key key;
    /* sorted by sequence number; valid from index `begin` up to `end` - 1 */
    struct buffered_message **messages;
    size_t begin;
    size_t end;
    size_t size;
};

static uint64_t buffered_message_cost(const struct buffered_message *kept)
{
    return sizeof(*kept) + kept->size + MESSAGE_OVERHEAD;
}

static bool write_buffer_has_key(const struct map_node *node, const void *key)
{
    return blocks_key_eq(&CONTAINER_OF_CONST(node, struct stream_write_buffer, by_key)->key, key);
}

static struct stream_write_buffer *find_write_buffer(struct payloads *payloads,
                                                     const struct blocks_stream_key *key)
{
    if (payloads->last_tail == NULL || !blocks_key_eq(&payloads->last_tail->key, key)) {
        struct map_node *node =
            map_find(&payloads->tails, blocks_key_hash(key), write_buffer_has_key, key);
        payloads->last_tail =
            node == NULL ? NULL : CONTAINER_OF(node, struct stream_write_buffer, by_key);
    }
    return payloads->last_tail;
}

/* Returns the index in tail->messages of the first message with sequence number `seq` or higher. */
static size_t seek_in_write_buffer(const struct stream_write_buffer *tail, uint64_t seq)
{
    size_t low = tail->begin;
    size_t high = tail->end;
    uint64_t dense = seq - tail->messages[low]->seq;
    if (dense < high - low && tail->messages[low + dense]->seq == seq) {
        return low + dense;
    }
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (tail->messages[middle]->seq < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* ---- adding ---------------------------------------------------------------------------------- */

static void append_to_write_buffer(struct stream_write_buffer *tail, struct buffered_message *kept)
{
    if (tail->end == tail->size) {
        size_t count = tail->end - tail->begin;
        if (count > 0) {
            memmove(tail->messages, tail->messages + tail->begin,
                    count * sizeof(struct buffered_message *));
        }
        tail->begin = 0;
        tail->end = count;
        tail->size = 2 * count + 2;
        tail->messages = mem_resize(tail->messages, tail->size * sizeof(struct buffered_message *));
    }
    tail->messages[tail->end++] = kept;
}

void payloads_buffer_message(struct payloads *payloads, raft_group_id group,
                             const struct apply_message *message)
{
    const struct blocks_stream_key key = {group, message->stream, message->born};
    struct buffered_message *kept = mem_resize(NULL, sizeof(*kept) + message->bytes.len);
    *kept = (struct buffered_message){.seq = message->seq,
                                      .transaction = store_write_number(payloads->store),
                                      .size = message->bytes.len};
    if (kept->size > 0) {
        memcpy(kept->bytes, message->bytes.data, kept->size);
    }
    mutex_lock(&payloads->lock);
    struct stream_write_buffer *tail = find_write_buffer(payloads, &key);
    if (tail == NULL) {
        tail = mem_alloc(sizeof(*tail));
        tail->key = key;
        map_insert(&payloads->tails, &tail->by_key, blocks_key_hash(&key));
        list_push_back(&payloads->tail_list, &tail->link);
    }
    /* A message that is not new means that the Raft log is being applied again, on a snapshot that
     * replaced the state. */
    bool is_new = tail->end == 0 || tail->messages[tail->end - 1]->seq < kept->seq;
    if (is_new) {
        kept->at = payloads->put_bytes;
        payloads->put_bytes += buffered_message_cost(kept);
        payloads->tail_bytes += buffered_message_cost(kept);
        append_to_write_buffer(tail, kept);
    }
    mutex_unlock(&payloads->lock);
    mem_free(is_new ? NULL : kept);
}

/* ---- lookups --------------------------------------------------------------------------------- */

bool payloads_get_buffered(struct payloads *payloads, const struct blocks_stream_key *key,
                           uint64_t seq, struct arena *to, struct bytes *ret_message)
{
    const struct stream_write_buffer *tail = find_write_buffer(payloads, key);
    if (tail == NULL || seq < tail->messages[tail->begin]->seq) {
        return false;
    }
    size_t at = seek_in_write_buffer(tail, seq);
    if (at == tail->end || tail->messages[at]->seq != seq) {
        return false;
    }
    const struct buffered_message *kept = tail->messages[at];
    if (to != NULL) {
        *ret_message = bytes_of(arena_dup(to, bytes_of(kept->bytes, kept->size)), kept->size);
    }
    return true;
}

void payloads_buffer_find_missing_seqs(struct payloads *payloads,
                                       const struct blocks_stream_key *key,
                                       struct blocks_seq_mask *spans, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        mutex_lock(&payloads->lock);
        const struct stream_write_buffer *tail = find_write_buffer(payloads, key);
        for (size_t at = tail != NULL ? seek_in_write_buffer(tail, spans[i].first) : 0;
             tail != NULL && at < tail->end &&
             tail->messages[at]->seq - spans[i].first < BLOCKS_SPAN;
             at++) {
            spans[i].mask &= ~(UINT64_C(1) << (tail->messages[at]->seq - spans[i].first));
        }
        mutex_unlock(&payloads->lock);
    }
}

/* ---- flushing and removing ------------------------------------------------------------------- */

struct write_buffer_flush {
    struct payloads *payloads;
    uint64_t upto;
    uint64_t committed;
    bool writes_unconfirmed; /* also write the messages of offloaded groups that are unconfirmed */
    bool has_unconfirmed;    /* such messages were left in memory */
    bool is_confirmed;       /* the selected messages need not be written */
    bool has_skipped;        /* some of the selected messages are live, and were not written */
    size_t count;
    struct buffered_message *kept[WRITE_MESSAGES];
    struct blocks_message messages[WRITE_MESSAGES];
};

static void select_oldest_messages(struct write_buffer_flush *w,
                                   const struct stream_write_buffer *tail)
{
    w->count = 0;
    w->has_skipped = false;
    mutex_lock(&w->payloads->lock);
    const struct offload_period *period = payloads_offload_period(w->payloads, tail->key.group);
    w->is_confirmed = offload_may_skip_disk_write(period, tail->messages[tail->begin]->transaction);
    for (size_t i = tail->begin; i < tail->end && w->count < WRITE_MESSAGES; i++) {
        if (tail->messages[i]->at >= w->upto || tail->messages[i]->transaction > w->committed) {
            break;
        }
        if (period != NULL &&
            !offload_may_skip_disk_write(period, tail->messages[i]->transaction) &&
            (w->is_confirmed || !w->writes_unconfirmed)) {
            w->has_unconfirmed = true;
            break;
        }
        w->kept[w->count++] = tail->messages[i];
    }
    mutex_unlock(&w->payloads->lock);
}

/* Removes and frees the first w->count messages of the tail. Returns false if the tail became empty
 * and was freed too. Skipped messages stay if offloading has ended since they were selected,
 * because this node may then have confirmed them to another node. */
static bool remove_flushed_messages(struct write_buffer_flush *w, struct stream_write_buffer *tail)
{
    struct payloads *payloads = w->payloads;
    uint64_t cost = 0;
    for (size_t i = 0; i < w->count; i++) {
        cost += buffered_message_cost(w->kept[i]);
    }
    mutex_lock(&payloads->lock);
    if (w->has_skipped) {
        if (!offload_may_skip_disk_write(payloads_offload_period(payloads, tail->key.group),
                                         w->kept[w->count - 1]->transaction)) {
            mutex_unlock(&payloads->lock);
            return true;
        }
        payloads_schedule_repair_locked(payloads, tail->key.group);
    }
    payloads->tail_bytes -= cost;
    tail->begin += w->count;
    bool stays = tail->begin < tail->end;
    if (!stays) {
        payloads->last_tail = NULL;
        map_remove(&payloads->tails, &tail->by_key);
        list_remove(&tail->link);
    }
    mutex_unlock(&payloads->lock);
    for (size_t i = 0; i < w->count; i++) {
        mem_free(w->kept[i]);
    }
    if (!stays) {
        mem_free(tail->messages);
        mem_free(tail);
    }
    return stays;
}

static enum err write_live_messages(struct write_buffer_flush *w,
                                    const struct blocks_stream_key *key, struct err_note *note)
{
    struct table_txn txn;
    struct payloads_needed_seq_iterator rows;
    struct blocks_seq_mask known = {0};
    size_t live = 0;
    store_read_tables(w->payloads->writer_view, key->group, &txn);
    payloads_needed_seqs_init(&rows, &txn, key);
    payloads_retain_for_backups(&rows, w->payloads);
    for (size_t i = 0; i < w->count; i++) {
        const struct buffered_message *kept = w->kept[i];
        if (payloads_seq_is_needed(&rows, &known, kept->seq)) {
            w->messages[live++] =
                (struct blocks_message){kept->seq, bytes_of(kept->bytes, kept->size)};
        }
    }
    if (w->is_confirmed) {
        w->has_skipped = live > 0;
        return ERR_OK;
    }
    return blocks_append(w->payloads->blocks, key, BLOCKS_NEW, w->messages, live, note);
}

/* Returns the next tail after `link` that belongs to `group` (0 means any group), or NULL if there
 * is none. */
static struct stream_write_buffer *
next_write_buffer_of_group(struct payloads *payloads, struct list *link, raft_group_id group)
{
    struct stream_write_buffer *tail = NULL;
    mutex_lock(&payloads->lock);
    for (link = link->next; link != &payloads->tail_list && tail == NULL; link = link->next) {
        tail = CONTAINER_OF(link, struct stream_write_buffer, link);
        tail = group == 0 || tail->key.group == group ? tail : NULL;
    }
    mutex_unlock(&payloads->lock);
    return tail;
}

/* Removes the messages that `w` selects from all tails of `group`. If `keeps` is set, first writes
 * the live messages to block files. */
static enum err drain_write_buffers(struct write_buffer_flush *w, raft_group_id group, bool keeps,
                                    struct err_note *note)
{
    struct stream_write_buffer *next =
        next_write_buffer_of_group(w->payloads, &w->payloads->tail_list, group);
    while (next != NULL) {
        struct stream_write_buffer *tail = next;
        next = next_write_buffer_of_group(w->payloads, &tail->link, group);
        do {
            select_oldest_messages(w, tail);
            if (keeps && w->count > 0) {
                TRY(write_live_messages(w, &tail->key, note));
            }
        } while (w->count > 0 && remove_flushed_messages(w, tail));
    }
    return ERR_OK;
}

/* Flushes like payloads_flush_buffers. Returns ERR_INCOMPLETE if unconfirmed messages stay in
 * memory. */
static enum err try_flush_write_buffers(struct payloads *payloads, raft_group_id group,
                                        uint64_t upto, bool writes_unconfirmed,
                                        struct err_note *note)
{
    struct write_buffer_flush *w = mem_resize(NULL, sizeof(*w));
    w->payloads = payloads;
    w->upto = upto;
    w->writes_unconfirmed = writes_unconfirmed;
    w->has_unconfirmed = false;
    mutex_lock(&payloads->writing);
    enum err err = store_read_begin(payloads->writer_view);
    if (err == ERR_OK) {
        w->committed = store_read_number(payloads->writer_view);
        err = drain_write_buffers(w, group, true, note);
        store_read_end(payloads->writer_view);
    }
    mutex_unlock(&payloads->writing);
    err = err == ERR_OK && w->has_unconfirmed && !writes_unconfirmed ? ERR_INCOMPLETE : err;
    mem_free(w);
    return err;
}

enum err payloads_flush_buffers(struct payloads *payloads, raft_group_id group, uint64_t upto,
                                struct err_note *note)
{
    return err_ignore(try_flush_write_buffers(payloads, group, upto, false, note), ERR_INCOMPLETE);
}

/* Flushes like payloads_flush_buffers, but leaves no message in memory: the messages of an
 * offloaded group that are not confirmed in time are written. */
static enum err flush_completely(struct payloads *payloads, raft_group_id group, uint64_t upto,
                                 struct err_note *note)
{
    enum err err = try_flush_write_buffers(payloads, group, upto, false, note);
    for (int poll = 1; err == ERR_INCOMPLETE && poll <= CONFIRMATION_POLLS; poll++) {
        (void)nanosleep(&(const struct timespec){.tv_nsec = CONFIRMATION_POLL_NS}, NULL);
        err = try_flush_write_buffers(payloads, group, upto, poll == CONFIRMATION_POLLS, note);
    }
    return err;
}

void payloads_drop_buffers(struct payloads *payloads, raft_group_id group)
{
    struct write_buffer_flush *w = mem_resize(NULL, sizeof(*w));
    w->payloads = payloads;
    w->upto = w->committed = UINT64_MAX;
    w->writes_unconfirmed = true;
    mutex_lock(&payloads->writing);
    CHECK_OK(drain_write_buffers(w, group, false, NULL));
    mutex_unlock(&payloads->writing);
    mem_free(w);
}

enum err payloads_flush_if_full(struct payloads *payloads, struct err_note *note)
{
    mutex_lock(&payloads->lock);
    bool full = payloads->tail_bytes >= PAYLOADS_TAIL_MAX;
    uint64_t upto = payloads->put_bytes - PAYLOADS_TAIL_MAX + PAYLOADS_TAIL_BYTES;
    mutex_unlock(&payloads->lock);
    enum err err = full ? flush_completely(payloads, 0, upto, note) : ERR_OK;
    return err == ERR_OK ? ERR_OK : err_note_wrap(note, err, "cannot write message blocks");
}

enum err payloads_sync(struct payloads *payloads, raft_group_id group, struct err_note *note)
{
    mutex_lock(&payloads->lock);
    const uint64_t upto = payloads->put_bytes;
    mutex_unlock(&payloads->lock);
    enum err err = flush_completely(payloads, group, upto, note);
    if (err == ERR_OK) {
        err = blocks_sync(payloads->blocks, group, note);
    }
    return err == ERR_OK ? ERR_OK : err_note_wrap(note, err, "cannot write message blocks");
}
