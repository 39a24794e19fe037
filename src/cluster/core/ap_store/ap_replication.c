/* Replicates records and lease renewals between nodes with pushes, pulls and touches (lease
 * messages).
 *
 * A push is fast but may be lost. A pull returns pages of the records that the requester's vector
 * does not cover. The pages are in order of arrival, so a record that changes during the pull is
 * still ahead of the cursor. The last page carries the sender's vector, because only then does the
 * requester have everything that this vector covers. */
#include "ap_store/ap_store_priv.h"

struct writer ap_message_begin(struct ap_store *store, struct buf *to, enum ap_message_type type)
{
    buf_recycle(to, (size_t)4 * AP_PAGE_BYTES);
    struct writer w = writer_of(to);
    write_u8(&w, (uint8_t)type);
    write_u64(&w, store->last.incarnation);
    write_varint(&w, ap_current_write_timestamp(store));
    return w;
}

void ap_message_send(struct ap_store *store, const struct ap_peer *peer, const struct writer *w)
{
    CHECK(w->err == ERR_OK); /* the buffer is large enough for a page, a record and a vector */
    (void)store->env.send(store->env.self, peer->node, buf_bytes(w->to));
}

/* ---- buffered messages ----------------------------------------------------------------------- */

static void send_outbox(struct ap_store *store)
{
    const struct writer w = writer_of(&store->outbox);
    for (uint32_t i = 0; i < store->member_count && store->outbox.len > 0; i++) {
        ap_message_send(store, store->peers[store->members[i]], &w);
    }
    buf_clear(&store->outbox);
}

static void send_lease_renewals(struct ap_store *store, struct ap_peer *peer)
{
    const struct writer w = writer_of(&peer->touches);
    if (peer->touches.len > 0) {
        ap_message_send(store, peer, &w);
        buf_clear(&peer->touches);
    }
}

static struct writer begin_or_continue_message(struct ap_store *store, struct buf *to,
                                               enum ap_message_type type)
{
    return to->len > 0 ? writer_of(to) : ap_message_begin(store, to, type);
}

void ap_queue_record_for_peers(struct ap_store *store, const struct soft_record *record)
{
    if (store->member_count == 0) {
        return;
    }
    struct writer w = begin_or_continue_message(store, &store->outbox, AP_MSG_PUSH);
    ap_record_write(&w, record);
    CHECK(w.err == ERR_OK);
    if (store->outbox.len >= AP_PAGE_BYTES) {
        send_outbox(store);
    }
}

void ap_buffer_lease_renewal(struct ap_store *store, struct ap_peer *peer, struct bytes key,
                             uint64_t age_ms)
{
    struct writer w = begin_or_continue_message(store, &peer->touches, AP_MSG_TOUCH);
    write_blob(&w, key);
    write_varint(&w, age_ms + 1);
    CHECK(w.err == ERR_OK);
    store->has_touches = true;
    if (peer->touches.len >= AP_PAGE_BYTES) {
        send_lease_renewals(store, peer);
    }
}

void ap_flush_messages(struct ap_store *store)
{
    send_outbox(store);
    for (uint32_t i = 0; i < store->member_count && store->has_touches; i++) {
        send_lease_renewals(store, store->peers[store->members[i]]);
    }
    store->has_touches = false;
}

/* ---- merging records from other nodes -------------------------------------------------------- */

/* True if `record` must replace `old` although it compares lower. A node's own write
 * (ap_store_put_keeping_stamp) of a key that it does not know has stamp 0 and loses every
 * comparison. But if the sender has seen `old` and holds `record` instead, then the sender has
 * forgotten a removal, and `record` was written after that removal. The exception is a value that
 * this node has already seen, which must come from an old file. */
static bool was_written_after_purged_tombstone(const struct ap_store *store,
                                               const struct ap_peer *peer,
                                               const struct soft_record *record,
                                               const struct ap_stored_record *old)
{
    if (record->stamp < old->record.stamp) {
        return ap_vector_has_write(&peer->vector, old->record.origin) &&
               !ap_vector_has_write(&store->vector, record->origin);
    }
    return record->stamp == 0 && ap_vector_has_write(&peer->vector, old->record.dot);
}

/* True if this node has removed `record` and forgotten the removal: it has seen the write that set
 * the value, but holds no record that is as new. The record's owner has missed the removal or has
 * started from an older file; an audit will correct the owner. */
static bool is_deleted_with_purged_tombstone(const struct ap_store *store,
                                             const struct soft_record *record,
                                             const struct ap_stored_record *old)
{
    return (old == NULL || old->record.stamp < record->stamp) &&
           ap_vector_has_write(&store->vector, record->origin);
}

/* True if `record` is retired on this node but only lapsed on the sender, and the `due` callback
 * says to retire it again (rule 5 in ap_store.h). */
static bool should_retire_again(const struct ap_store *store, const struct soft_record *record,
                                const struct ap_stored_record *old)
{
    return old != NULL && old->record.gone && old->record.stamp == record->stamp &&
           record->lapsed && !record->gone && store->env.due(store->env.self, record) == 0;
}

/* Merges a record received from `peer` into the store. Returns false if the store is too full to
 * accept it. */
static bool merge_record(struct ap_store *store, const struct ap_peer *peer,
                         const struct soft_record *record)
{
    ap_new_incarnation_if_write_ahead(store, record->dot);
    if (ap_vector_has_write(&store->vector, record->dot)) {
        return true;
    }
    struct ap_stored_record *old = ap_index_find(store, record->key);
    if (is_deleted_with_purged_tombstone(store, record, old)) {
        return true;
    }
    if (old != NULL && !ap_record_supersedes(record, &old->record) &&
        (ap_write_id_eq(record->dot, old->record.dot) ||
         !was_written_after_purged_tombstone(store, peer, record, old))) {
        return true;
    }
    clk_ns alive = old != NULL ? ap_lease_expiry_time(store, old, record->lease_ms) : 0;
    struct soft_record stays = *record;
    if (should_retire_again(store, record, old)) {
        stays.gone = true;
        ap_rewrite_record_with_next_term(store, old, stays, CLK_NEVER);
        return true;
    }
    stays.gone = record->gone && !(alive != 0 && record->lapsed);
    if (!ap_index_has_capacity(store, old, &stays, 2)) {
        store->counts.refused++;
        return false;
    }
    if (alive != 0 && record->lapsed) {
        /* this node saw a recent renewal (rule 5 in ap_store.h) */
        ap_rewrite_record_as_alive(store, old, stays, alive);
        return true;
    }
    struct ap_peer *owner = store->peers[record->dot.owner];
    if (alive != 0 && !record->gone && owner != NULL && ap_owns_record(store, &old->record)) {
        /* The new owner's lease may have started before the last renewal on this node, so send it
         * that renewal's age. */
        ap_buffer_lease_renewal(store, owner, record->key,
                                (store->real - old->renewed) / CLK_MS(1));
    }
    ap_index_insert_or_replace(store, old, record, CLK_NEVER);
    return true;
}

static void apply_peer_lease_renewal(struct ap_store *store, struct ap_stored_record *entry,
                                     uint64_t age_ms)
{
    clk_ns renewed = store->real - ap_lease_ms_to_ns(age_ms);
    entry->renewed = renewed > entry->renewed ? renewed : entry->renewed;
    clk_ns alive = ap_lease_expiry_time(store, entry, entry->record.lease_ms);
    if (alive != 0 && entry->record.lapsed) {
        ap_rewrite_record_as_alive(store, entry, entry->record, alive);
    } else if (alive > entry->until) {
        entry->until = alive;
    }
}

static bool receive_lease_renewals(struct ap_store *store, const struct ap_peer *peer,
                                   struct reader *r)
{
    while (reader_left(r) > 0) {
        struct bytes key = read_blob(r, AP_KEY_MAX);
        uint64_t age = read_varint(r);
        struct ap_stored_record *entry = reader_ok(r) ? ap_index_find(store, key) : NULL;
        if (entry == NULL || entry->record.gone) {
            continue;
        }
        if (age == 0) {
            ap_renew_locally(store, entry, peer->node);
        } else {
            apply_peer_lease_renewal(store, entry, age - 1);
        }
    }
    return reader_ok(r);
}

/* ---- pages ----------------------------------------------------------------------------------- */

bool ap_encode_page_of_missing_records(struct ap_store *store, struct writer *w,
                                       const struct ap_version_vector *known, uint64_t *cursor)
{
    const size_t full = w->to->len + AP_PAGE_BYTES;
    const struct ap_stored_record *entry;
    for (uint32_t examined = 0; examined < AP_PAGE_SCAN_MAX && w->to->len < full &&
                                (entry = ap_index_next(store, cursor)) != NULL;
         examined++) {
        if (!ap_vector_has_write(known, entry->record.dot)) {
            ap_record_write(w, &entry->record);
        }
    }
    bool is_last = *cursor >= store->index.arrival;
    write_u8(w, 0);
    write_varint(w, *cursor);
    write_u8(w, is_last);
    if (is_last) {
        ap_vector_write(w, &store->vector);
    }
    return is_last;
}

bool ap_page_read_record(struct reader *r, struct soft_record *ret_record)
{
    if (reader_left(r) == 0 || *r->at == 0) {
        (void)read_u8(r);
        return false;
    }
    if (!ap_record_read(r, ret_record)) {
        (void)reader_take(r, SIZE_MAX);
    }
    return reader_ok(r);
}

bool ap_page_read_trailer(struct ap_store *store, struct reader *r, uint64_t *ret_cursor,
                          bool *ret_is_last)
{
    *ret_cursor = read_varint(r);
    uint8_t is_last = read_u8(r);
    *ret_is_last = is_last != 0;
    return is_last <= 1 && (is_last == 0 || ap_vector_read(r, &store->received_vector)) &&
           reader_ok(r) && reader_left(r) == 0;
}

void ap_merge_received_vector(struct ap_store *store)
{
    ap_new_incarnation_if_vector_ahead(store, &store->received_vector);
    store->vector_unsaved |= !ap_vector_covers(&store->vector, &store->received_vector);
    if (ap_vector_merge(&store->vector, &store->received_vector)) {
        ap_restart_takeover_scans(store);
    }
}

/* ---- pulls ----------------------------------------------------------------------------------- */

static void request_page(struct ap_store *store, struct ap_peer *peer)
{
    struct writer w = ap_message_begin(store, &store->message, AP_MSG_PULL);
    write_varint(&w, peer->cursor);
    ap_vector_write(&w, &store->vector);
    ap_message_send(store, peer, &w);
    peer->pull_after = store->now + AP_REQUEST_TIMEOUT;
}

/* Postpones pulls from other peers, which would deliver the same records. */
static void pull_only_from(struct ap_store *store, const struct ap_peer *peer)
{
    store->paging_from = peer->node;
    store->paging_until = store->now + (ap_was_recently_slow(store) ? AP_SILENCE : AP_ROUND);
}

/* Starts a pull from `peer`, unless pulls from that peer are postponed. */
static void begin_pull(struct ap_store *store, struct ap_peer *peer)
{
    const bool is_pulling = store->now < store->paging_until;
    if (store->now < peer->pull_after || (is_pulling && store->paging_from != peer->node)) {
        return;
    }
    /* A peer that does not receive the request must not delay the pulls from others. */
    if (ap_was_recently_slow(store) && !is_pulling &&
        ap_node_set_has(&peer->reachable, store->cfg.node)) {
        pull_only_from(store, peer);
    }
    store->counts.pulls++;
    request_page(store, peer);
}

void ap_pull_if_behind(struct ap_store *store, struct ap_peer *peer,
                       const struct ap_version_vector *before)
{
    if (!ap_vector_covers(&store->vector, before)) {
        begin_pull(store, peer);
        return;
    }
    for (uint32_t i = 0; i < peer->vector.count; i++) {
        struct ap_version_vector_entry line = peer->vector.lines[i];
        /* A recent push from a reachable third node may still be in flight, so wait until the next
         * heartbeat before pulling it. */
        if (line.owner != peer->node && line.count > 0 &&
            ap_can_reach_owner(store, (struct ap_write_id){
                                          line.owner, line.spans[line.count - 1].incarnation, 0})) {
            line.count--;
        }
        if (!ap_vector_entry_covers(ap_vector_entry_of_owner(&store->vector, line.owner), &line)) {
            begin_pull(store, peer);
            return;
        }
    }
}

static bool receive_pull_request(struct ap_store *store, const struct ap_peer *peer,
                                 struct reader *r)
{
    uint64_t cursor = read_varint(r);
    if (!ap_vector_read(r, &store->received_vector) || reader_left(r) > 0) {
        return false;
    }
    ap_new_incarnation_if_vector_ahead(store, &store->received_vector);
    send_outbox(store);
    struct writer w = ap_message_begin(store, &store->message, AP_MSG_PAGE);
    write_u64(&w, peer->incarnation);
    write_varint(&w, cursor);
    (void)ap_encode_page_of_missing_records(store, &w, &store->received_vector, &cursor);
    ap_message_send(store, peer, &w);
    return true;
}

static void end_pull(struct ap_store *store, struct ap_peer *peer)
{
    if (peer->has_refused) {
        peer->has_refused = false;
        peer->cursor = peer->refused_at;
        peer->pull_after = store->now + AP_REQUEST_TIMEOUT;
    } else {
        ap_merge_received_vector(store);
        peer->pull_after = 0;
    }
    if (store->paging_from == peer->node) {
        store->paging_until = 0;
    }
}

static bool receive_page(struct ap_store *store, struct ap_peer *peer, struct reader *r)
{
    uint64_t requester = read_u64(r);
    uint64_t from = read_varint(r);
    if (requester != store->last.incarnation || from != peer->cursor) {
        return reader_ok(r); /* ignore the response to a duplicate request */
    }
    struct soft_record record;
    while (ap_page_read_record(r, &record)) {
        /* Continue the pull after a rejected record, since later removals may free space for the
         * next pull. */
        if (!merge_record(store, peer, &record) && !peer->has_refused) {
            peer->has_refused = true;
            peer->refused_at = from;
        }
    }
    uint64_t cursor;
    bool is_last;
    if (!ap_page_read_trailer(store, r, &cursor, &is_last) || (!is_last && cursor <= from)) {
        return false;
    }
    peer->cursor = cursor;
    if (is_last) {
        end_pull(store, peer);
    } else {
        pull_only_from(store, peer);
        request_page(store, peer);
    }
    return true;
}

/* ---- pushes ---------------------------------------------------------------------------------- */

/* True if `dot` directly follows the writes that the vector covers. Returns false for a new
 * incarnation that would evict another from the vector: it must wait for a pull, which delivers the
 * remaining writes of the evicted incarnation. */
static bool is_next_write_id(const struct ap_store *store, struct ap_write_id dot)
{
    const struct ap_version_vector_entry *line =
        ap_vector_entry_of_owner(&store->vector, dot.owner);
    return ap_owner_counter_of_incarnation(line, dot.incarnation) == dot.counter - 1 &&
           (dot.counter > 1 || line->count < AP_INCARNATIONS);
}

static bool receive_push(struct ap_store *store, struct ap_peer *peer, struct reader *r)
{
    bool has_gap = false;
    while (reader_left(r) > 0) {
        struct soft_record record;
        if (!ap_record_read(r, &record) || record.dot.owner != peer->node) {
            return false;
        }
        if (merge_record(store, peer, &record) && is_next_write_id(store, record.dot)) {
            store->vector_unsaved = true;
            if (ap_vector_add_write(&store->vector, record.dot)) {
                ap_restart_takeover_scans(store);
            }
        }
        has_gap |= !ap_vector_has_write(&store->vector, record.dot);
    }
    if (has_gap) {
        begin_pull(store, peer);
    }
    return true;
}

static bool dispatch_message(struct ap_store *store, struct ap_peer *peer, uint8_t type,
                             struct reader *r)
{
    switch (type) {
    case AP_MSG_HEARTBEAT:
        return ap_receive_heartbeat(store, peer, r);
    case AP_MSG_PUSH:
        return store->is_busy || receive_push(store, peer, r);
    case AP_MSG_PULL:
        return receive_pull_request(store, peer, r);
    case AP_MSG_PAGE:
        return store->is_busy || receive_page(store, peer, r);
    case AP_MSG_TOUCH:
        return receive_lease_renewals(store, peer, r);
    case AP_MSG_AUDIT:
        return ap_receive_audit(store, peer, r);
    case AP_MSG_AUDIT_REPLY:
        return ap_receive_audit_reply(store, peer, r);
    default:
        return false;
    }
}

void ap_store_set_backpressure(struct ap_store *store, bool is_busy)
{
    store->is_busy = is_busy;
}

enum err ap_store_receive(struct ap_store *store, struct ap_clock_readings now, uint32_t from,
                          struct bytes message)
{
    struct reader r = reader_of(message);
    uint8_t type = read_u8(&r);
    uint64_t incarnation = read_u64(&r);
    clk_ms clock = read_varint(&r);
    if (!reader_ok(&r) || message.len > AP_MESSAGE_MAX || incarnation == 0 ||
        (incarnation | clock) >= AP_NUMBER_LIMIT) {
        return ERR_BAD_INPUT;
    }
    ap_advance_clocks(store, now);
    struct ap_peer *peer = from <= AP_NODE_MAX ? store->peers[from] : NULL;
    if (peer == NULL) {
        return ERR_OK;
    }
    ap_advance_write_timestamp(store, clock);
    ap_peer_record_contact(store, peer, incarnation);
    const bool is_valid = type == AP_MSG_SUMMARY
                              ? ap_receive_short_heartbeat(store, peer, clock, &r)
                              : dispatch_message(store, peer, type, &r);
    return is_valid ? ERR_OK : ERR_BAD_INPUT;
}
