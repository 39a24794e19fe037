/* Has another node store the puts of a node that has no disk space for logs (ADR 0115).
 *
 * The other node treats the records as its own puts, but never forwards them again. If that node
 * fails or does not respond, the puts return to the queue. A record may then be stored twice, which
 * readers handle like any repeated batch. */
#include "logstore/logstore_priv.h"
#include "mem/mem.h"
#include "segment/segment.h"

#define FORWARD_TIMEOUT CLK_S(5)

enum {
    GROUP_BYTES_MAX = LOGSTORE_WRITE_BYTES + SEGMENT_RECORD_MAX,
    GROUPS_PER_PEER = 2 /* more pile up only if this node's disk hangs */
};

struct put_forwarded_by_peer {
    struct logstore_put_request put;
    struct forwarded_records *group;
};

/* A group of records that this node receives from another node, and then stores. */
struct forwarded_records {
    struct list link;
    struct logstore *store;
    raft_node_id from;
    uint64_t ticket;
    clk_ns deadline;
    struct buf records;
    bool is_received;
    bool has_failed;
    uint32_t pending; /* puts that have not completed */
    struct put_forwarded_by_peer puts[LOGSTORE_WRITE_PUTS];
};

void logstore_allow_forwarding(struct logstore *store, bool is_allowed)
{
    store->forwarding.is_allowed = is_allowed;
}

/* ---- storing the records of other nodes ------------------------------------------------------ */

static void free_forwarded_records(struct forwarded_records *group)
{
    list_remove(&group->link);
    buf_done(&group->records);
    mem_free(group);
}

void forwarding_free(struct logstore *store)
{
    LIST_FOREACH_ENTRY_SAFE (struct forwarded_records, group, &store->forwarding.received, link) {
        free_forwarded_records(group);
    }
}

static void on_forwarded_put_stored(struct logstore_put_request *put, enum err err)
{
    struct forwarded_records *group = CONTAINER_OF(put, struct put_forwarded_by_peer, put)->group;
    group->has_failed |= err != ERR_OK;
    group->pending--;
    logstore_wake(group->store);
}

static void put_received_records(struct forwarded_records *group)
{
    struct bytes rest = buf_bytes(&group->records);
    struct segment_record record;
    while (group->pending < LOGSTORE_WRITE_PUTS && segment_record_read(rest, &record) == ERR_OK) {
        struct put_forwarded_by_peer *received = &group->puts[group->pending++];
        received->group = group;
        received->put.record = bytes_of(rest.data, record.size);
        received->put.done = on_forwarded_put_stored;
        logstore_put(group->store, &received->put);
        rest = bytes_from(rest, record.size);
    }
    group->is_received = true;
    group->has_failed = rest.len > 0;
}

/* Returns the group with this ticket, which is created if the peer has few enough, or else NULL. */
static struct forwarded_records *find_or_add_forwarded_records(struct logstore *store,
                                                               raft_node_id node, uint64_t ticket)
{
    uint32_t count = 0;
    LIST_FOREACH_ENTRY (struct forwarded_records, group, &store->forwarding.received, link) {
        if (group->from == node && group->ticket == ticket) {
            return group;
        }
        count += group->from == node ? 1 : 0;
    }
    if (count >= GROUPS_PER_PEER) {
        return NULL;
    }
    struct forwarded_records *group = mem_alloc(sizeof(*group));
    group->store = store;
    group->from = node;
    group->ticket = ticket;
    group->deadline = store->now + FORWARD_TIMEOUT;
    buf_init(&group->records, GROUP_BYTES_MAX);
    list_push_back(&store->forwarding.received, &group->link);
    return group;
}

void forwarding_on_piece(struct logstore *store, raft_node_id node, struct reader *from)
{
    const uint64_t ticket = read_u64(from);
    const uint32_t total_bytes = read_u32(from);
    const uint32_t offset = read_u32(from);
    const struct bytes piece = read_raw(from, reader_left(from));
    struct forwarded_records *group =
        reader_ok(from) ? find_or_add_forwarded_records(store, node, ticket) : NULL;
    if (group == NULL || group->is_received) {
        return;
    }
    if (offset != group->records.len || buf_append(&group->records, piece) != ERR_OK) {
        group->is_received = group->has_failed = true;
    } else if (group->records.len >= total_bytes) {
        put_received_records(group);
    }
}

static bool send_forwarding_result(const struct forwarded_records *group)
{
    struct writer to = logstore_begin_message(group->store, LOGSTORE_FORWARDED);
    write_u64(&to, group->ticket);
    write_u8(&to, group->has_failed ? 0 : 1);
    return logstore_send_message(group->store, group->from);
}

static void acknowledge_forwarded_records(struct logstore *store)
{
    LIST_FOREACH_ENTRY_SAFE (struct forwarded_records, group, &store->forwarding.received, link) {
        if (group->pending == 0 && ((group->is_received && send_forwarding_result(group)) ||
                                    store->now >= group->deadline)) {
            free_forwarded_records(group);
        }
    }
}

/* ---- forwarding this node's puts ------------------------------------------------------------- */

raft_node_id forwarding_choose_peer(const struct logstore *store)
{
    const struct log_file_replica_set next = {.key = {.number = UINT64_MAX},
                                              .local = {.is_open = true}};
    return store->forwarding.is_allowed
               ? segment_placement_pick_replica_node(&store->view, &next, store->open.salt)
               : 0;
}

static void complete_puts(struct list *puts, enum err err)
{
    for (struct list *link; (link = list_pop_front(puts)) != NULL;) {
        struct logstore_put_request *put = CONTAINER_OF(link, struct logstore_put_request, link);
        put->done(put, err);
    }
}

void forward_or_reject_queued_puts(struct logstore *store)
{
    struct put_forwarding_state *state = &store->forwarding;
    const bool is_idle = state->to == 0;
    const raft_node_id to = is_idle ? forwarding_choose_peer(store) : state->to;
    struct list rejected;
    uint32_t count = 0;
    uint32_t bytes = 0;
    list_init(&rejected);
    LIST_FOREACH_ENTRY_SAFE (struct logstore_put_request, put, &store->open.queued, link) {
        if (to == 0 || put->done == on_forwarded_put_stored) {
            list_move_to_tail(&rejected, &put->link);
        } else if (is_idle && count < LOGSTORE_WRITE_PUTS && bytes < LOGSTORE_WRITE_BYTES) {
            list_move_to_tail(&state->puts, &put->link);
            bytes += (uint32_t)put->record.len;
            count++;
        }
    }
    if (count > 0) {
        state->to = to;
        state->ticket = rnd_u64(&store->rnd);
        state->total_bytes = bytes;
        state->sent_bytes = 0;
        state->deadline = store->now + FORWARD_TIMEOUT;
        logstore_wake(store);
    }
    complete_puts(&rejected, ERR_NO_SPACE);
}

static void send_forwarded_put_pieces(struct logstore *store)
{
    struct put_forwarding_state *state = &store->forwarding;
    size_t start = 0;
    LIST_FOREACH_ENTRY (struct logstore_put_request, put, &state->puts, link) {
        while (state->sent_bytes < start + put->record.len) {
            struct bytes piece = bytes_from(put->record, state->sent_bytes - start);
            piece.len = min_u64(piece.len, store->cfg.piece_bytes);
            struct writer to = logstore_begin_message(store, LOGSTORE_FORWARD);
            write_u64(&to, state->ticket);
            write_u32(&to, state->total_bytes);
            write_u32(&to, state->sent_bytes);
            write_raw(&to, piece);
            if (!logstore_send_message(store, state->to)) {
                return;
            }
            state->sent_bytes += (uint32_t)piece.len;
        }
        start += put->record.len;
    }
}

/* Returns the forwarded puts to the front of the queue, in their order. */
static void requeue_puts_and_avoid_peer(struct logstore *store)
{
    struct put_forwarding_state *state = &store->forwarding;
    if (logstore_find_peer(store, state->to) != NULL) {
        logstore_avoid_peer(store, state->to);
    }
    state->to = 0;
    while (!list_empty(&state->puts)) {
        struct list *last = state->puts.prev;
        list_remove(last);
        list_push_front(&store->open.queued, last);
    }
}

void forwarding_on_result(struct logstore *store, raft_node_id node, struct reader *from)
{
    struct put_forwarding_state *state = &store->forwarding;
    const uint64_t ticket = read_u64(from);
    const bool are_stored = read_u8(from) != 0;
    if (!reader_ok(from) || node != state->to || ticket != state->ticket) {
        return;
    }
    if (are_stored) {
        state->to = 0;
        complete_puts(&state->puts, ERR_OK);
    } else {
        requeue_puts_and_avoid_peer(store);
    }
}

void forwarding_send_puts_and_acks(struct logstore *store)
{
    struct put_forwarding_state *state = &store->forwarding;
    acknowledge_forwarded_records(store);
    if (state->to == 0) {
        return;
    }
    const struct logstore_peer *peer = logstore_find_peer(store, state->to);
    if (store->is_stopping || peer == NULL || !peer->is_reachable) {
        requeue_puts_and_avoid_peer(store);
    } else if (store->now >= state->deadline) {
        /* Fail, so that the puts do not circle forever among peers that hang. */
        logstore_avoid_peer(store, state->to);
        state->to = 0;
        complete_puts(&state->puts, ERR_NO_SPACE);
    } else {
        send_forwarded_put_pieces(store);
    }
}
