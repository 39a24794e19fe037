/* Replicates records and lease renewals between nodes with pushes, pulls and touches (lease
 * messages).
 *
 * A push is fast but may be lost. A pull returns pages of the records that the requester's vector
 * does not cover. The pages are in order of arrival, so a record that changes during the pull is
 * still ahead of the cursor. The last page carries the sender's vector, because only then does the
 * requester have everything that this vector covers. */
#include "ap_store/ap_store_priv.h"

struct writer soft_begin(struct soft *soft, struct buf *to, enum soft_message type)
{
    buf_recycle(to, (size_t)4 * SOFT_PAGE_BYTES);
    struct writer w = writer_of(to);
    write_u8(&w, (uint8_t)type);
    write_u64(&w, soft->last.incarnation);
    write_varint(&w, soft_clock(soft));
    return w;
}

void soft_send(struct soft *soft, const struct soft_peer *peer, const struct writer *w)
{
    CHECK(w->err == ERR_OK); /* the buffer is large enough for a page, a record and a vector */
    (void)soft->env.send(soft->env.self, peer->node, buf_bytes(w->to));
}

/* ---- buffered messages ----------------------------------------------------------------------- */

static void send_outbox(struct soft *soft)
{
    const struct writer w = writer_of(&soft->outbox);
    for (uint32_t i = 0; i < soft->member_count && soft->outbox.len > 0; i++) {
        soft_send(soft, soft->peers[soft->members[i]], &w);
    }
    buf_clear(&soft->outbox);
}

static void send_touches(struct soft *soft, struct soft_peer *peer)
{
    const struct writer w = writer_of(&peer->touches);
    if (peer->touches.len > 0) {
        soft_send(soft, peer, &w);
        buf_clear(&peer->touches);
    }
}

static struct writer gather_in(struct soft *soft, struct buf *to, enum soft_message type)
{
    return to->len > 0 ? writer_of(to) : soft_begin(soft, to, type);
}

void soft_push(struct soft *soft, const struct soft_record *record)
{
    if (soft->member_count == 0) {
        return;
    }
    struct writer w = gather_in(soft, &soft->outbox, SOFT_PUSH);
    soft_record_write(&w, record);
    CHECK(w.err == ERR_OK);
    if (soft->outbox.len >= SOFT_PAGE_BYTES) {
        send_outbox(soft);
    }
}

void soft_touch(struct soft *soft, struct soft_peer *peer, struct bytes key, uint64_t age_ms)
{
    struct writer w = gather_in(soft, &peer->touches, SOFT_TOUCH);
    write_blob(&w, key);
    write_varint(&w, age_ms + 1);
    CHECK(w.err == ERR_OK);
    soft->has_touches = true;
    if (peer->touches.len >= SOFT_PAGE_BYTES) {
        send_touches(soft, peer);
    }
}

void soft_flush(struct soft *soft)
{
    send_outbox(soft);
    for (uint32_t i = 0; i < soft->member_count && soft->has_touches; i++) {
        send_touches(soft, soft->peers[soft->members[i]]);
    }
    soft->has_touches = false;
}

/* ---- merging records from other nodes -------------------------------------------------------- */

/* True if `record` must replace `old` although it compares lower. A node's own write (soft_amend)
 * of a key that it does not know has stamp 0 and loses every comparison. But if the sender has seen
 * `old` and holds `record` instead, then the sender has forgotten a removal, and `record` was
 * written after that removal. The exception is a value that this node has already seen, which must
 * come from an old file. */
static bool follows_forgotten(const struct soft *soft, const struct soft_peer *peer,
                              const struct soft_record *record, const struct soft_entry *old)
{
    if (record->stamp < old->record.stamp) {
        return soft_vector_has(&peer->vector, old->record.origin) &&
               !soft_vector_has(&soft->vector, record->origin);
    }
    return record->stamp == 0 && soft_vector_has(&peer->vector, old->record.dot);
}

/* True if this node has removed `record` and forgotten the removal: it has seen the write that set
 * the value, but holds no record that is as new. The record's owner has missed the removal or has
 * started from an older file; an audit will correct the owner. */
static bool is_forgotten(const struct soft *soft, const struct soft_record *record,
                         const struct soft_entry *old)
{
    return (old == NULL || old->record.stamp < record->stamp) &&
           soft_vector_has(&soft->vector, record->origin);
}

/* True if `record` is retired on this node but only lapsed on the sender, and the `due` callback
 * says to retire it again (rule 5 in ap_store.h). */
static bool is_kept_in_vain(const struct soft *soft, const struct soft_record *record,
                            const struct soft_entry *old)
{
    return old != NULL && old->record.gone && old->record.stamp == record->stamp &&
           record->lapsed && !record->gone && soft->env.due(soft->env.self, record) == 0;
}

/* Merges a record received from `peer` into the store. Returns false if the store is too full to
 * accept it. */
static bool merge_record(struct soft *soft, const struct soft_peer *peer,
                         const struct soft_record *record)
{
    soft_outlive_dot(soft, record->dot);
    if (soft_vector_has(&soft->vector, record->dot)) {
        return true;
    }
    struct soft_entry *old = soft_find(soft, record->key);
    if (is_forgotten(soft, record, old)) {
        return true;
    }
    if (old != NULL && !soft_record_beats(record, &old->record) &&
        (soft_dot_eq(record->dot, old->record.dot) ||
         !follows_forgotten(soft, peer, record, old))) {
        return true;
    }
    clk_ns alive = old != NULL ? soft_alive_until(soft, old, record->lease_ms) : 0;
    struct soft_record stays = *record;
    if (is_kept_in_vain(soft, record, old)) {
        stays.gone = true;
        soft_write_kept(soft, old, stays, CLK_NEVER);
        return true;
    }
    stays.gone = record->gone && !(alive != 0 && record->lapsed);
    if (!soft_has_room(soft, old, &stays, 2)) {
        soft->counts.refused++;
        return false;
    }
    if (alive != 0 && record->lapsed) {
        /* this node saw a recent renewal (rule 5 in ap_store.h) */
        soft_write_confirmed(soft, old, stays, alive);
        return true;
    }
    struct soft_peer *owner = soft->peers[record->dot.owner];
    if (alive != 0 && !record->gone && owner != NULL && soft_owns(soft, &old->record)) {
        /* The new owner's lease may have started before the last renewal on this node, so send it
         * that renewal's age. */
        soft_touch(soft, owner, record->key, (soft->real - old->renewed) / CLK_MS(1));
    }
    soft_install(soft, old, record, CLK_NEVER);
    return true;
}

static void take_lease_over(struct soft *soft, struct soft_entry *entry, uint64_t age_ms)
{
    clk_ns renewed = soft->real - soft_lease_ns(age_ms);
    entry->renewed = renewed > entry->renewed ? renewed : entry->renewed;
    clk_ns alive = soft_alive_until(soft, entry, entry->record.lease_ms);
    if (alive != 0 && entry->record.lapsed) {
        soft_write_confirmed(soft, entry, entry->record, alive);
    } else if (alive > entry->until) {
        entry->until = alive;
    }
}

static bool take_touches(struct soft *soft, struct reader *r)
{
    while (reader_left(r) > 0) {
        struct bytes key = read_blob(r, SOFT_KEY_MAX);
        uint64_t age = read_varint(r);
        struct soft_entry *entry = reader_ok(r) ? soft_find(soft, key) : NULL;
        if (entry == NULL || entry->record.gone) {
            continue;
        }
        if (age == 0) {
            soft_renew_here(soft, entry);
        } else {
            take_lease_over(soft, entry, age - 1);
        }
    }
    return reader_ok(r);
}

/* ---- pages ----------------------------------------------------------------------------------- */

bool soft_page_write(struct soft *soft, struct writer *w, const struct soft_vector *known,
                     uint64_t *cursor)
{
    const size_t full = w->to->len + SOFT_PAGE_BYTES;
    const struct soft_entry *entry;
    for (uint32_t looks = 0;
         looks < SOFT_PAGE_LOOKS && w->to->len < full && (entry = soft_after(soft, cursor)) != NULL;
         looks++) {
        if (!soft_vector_has(known, entry->record.dot)) {
            soft_record_write(w, &entry->record);
        }
    }
    bool is_last = *cursor >= soft->store.arrival;
    write_u8(w, 0);
    write_varint(w, *cursor);
    write_u8(w, is_last);
    if (is_last) {
        soft_vector_write(w, &soft->vector);
    }
    return is_last;
}

bool soft_page_next(struct reader *r, struct soft_record *ret_record)
{
    if (reader_left(r) == 0 || *r->at == 0) {
        (void)read_u8(r);
        return false;
    }
    if (!soft_record_read(r, ret_record)) {
        (void)reader_take(r, SIZE_MAX);
    }
    return reader_ok(r);
}

bool soft_page_end(struct soft *soft, struct reader *r, uint64_t *ret_cursor, bool *ret_is_last)
{
    *ret_cursor = read_varint(r);
    uint8_t is_last = read_u8(r);
    *ret_is_last = is_last != 0;
    return is_last <= 1 && (is_last == 0 || soft_vector_read(r, &soft->said)) && reader_ok(r) &&
           reader_left(r) == 0;
}

void soft_join_said(struct soft *soft)
{
    soft_outlive_vector(soft, &soft->said);
    soft->vector_unsaved |= !soft_vector_covers(&soft->vector, &soft->said);
    if (soft_vector_join(&soft->vector, &soft->said)) {
        soft_keep_look_again(soft);
    }
}

/* ---- pulls ----------------------------------------------------------------------------------- */

static void ask_for_page(struct soft *soft, struct soft_peer *peer)
{
    struct writer w = soft_begin(soft, &soft->message, SOFT_WANT);
    write_varint(&w, peer->cursor);
    soft_vector_write(&w, &soft->vector);
    soft_send(soft, peer, &w);
    peer->pull_after = soft->now + SOFT_ASK_FOR;
}

/* Starts a pull from `peer`, unless a multi-page pull from another peer is in progress, which would
 * deliver the same records. */
static void begin_pull(struct soft *soft, struct soft_peer *peer)
{
    if (soft->now >= peer->pull_after &&
        (soft->now >= soft->paging_until || soft->paging_from == peer->node)) {
        soft->counts.pulls++;
        ask_for_page(soft, peer);
    }
}

void soft_pull_if_behind(struct soft *soft, struct soft_peer *peer,
                         const struct soft_vector *before)
{
    if (!soft_vector_covers(&soft->vector, before)) {
        begin_pull(soft, peer);
        return;
    }
    for (uint32_t i = 0; i < peer->vector.count; i++) {
        struct soft_line line = peer->vector.lines[i];
        /* A recent push from a reachable third node may still be in flight, so wait until the next
         * heartbeat before pulling it. */
        if (line.owner != peer->node && line.count > 0 &&
            soft_can_reach(
                soft, (struct soft_dot){line.owner, line.spans[line.count - 1].incarnation, 0})) {
            line.count--;
        }
        if (!soft_line_covers(soft_vector_line(&soft->vector, line.owner), &line)) {
            begin_pull(soft, peer);
            return;
        }
    }
}

static bool take_want(struct soft *soft, const struct soft_peer *peer, struct reader *r)
{
    uint64_t cursor = read_varint(r);
    if (!soft_vector_read(r, &soft->said) || reader_left(r) > 0) {
        return false;
    }
    soft_outlive_vector(soft, &soft->said);
    send_outbox(soft);
    struct writer w = soft_begin(soft, &soft->message, SOFT_PAGE);
    write_u64(&w, peer->incarnation);
    write_varint(&w, cursor);
    (void)soft_page_write(soft, &w, &soft->said, &cursor);
    soft_send(soft, peer, &w);
    return true;
}

static void end_pull(struct soft *soft, struct soft_peer *peer)
{
    if (peer->has_refused) {
        peer->has_refused = false;
        peer->cursor = peer->refused_at;
        peer->pull_after = soft->now + SOFT_ASK_FOR;
    } else {
        soft_join_said(soft);
        peer->pull_after = 0;
    }
    if (soft->paging_from == peer->node) {
        soft->paging_until = 0;
    }
}

static bool take_page(struct soft *soft, struct soft_peer *peer, struct reader *r)
{
    uint64_t asker = read_u64(r);
    uint64_t from = read_varint(r);
    if (asker != soft->last.incarnation || from != peer->cursor) {
        return reader_ok(r); /* ignore the response to a duplicate request */
    }
    struct soft_record record;
    while (soft_page_next(r, &record)) {
        /* Continue the pull after a rejected record, since later removals may free space for the
         * next pull. */
        if (!merge_record(soft, peer, &record) && !peer->has_refused) {
            peer->has_refused = true;
            peer->refused_at = from;
        }
    }
    uint64_t cursor;
    bool is_last;
    if (!soft_page_end(soft, r, &cursor, &is_last) || (!is_last && cursor <= from)) {
        return false;
    }
    peer->cursor = cursor;
    if (is_last) {
        end_pull(soft, peer);
    } else {
        soft->paging_from = peer->node;
        soft->paging_until = soft->now + SOFT_ROUND;
        ask_for_page(soft, peer);
    }
    return true;
}

/* ---- pushes ---------------------------------------------------------------------------------- */

/* True if `dot` directly follows the writes that the vector covers. Returns false for a new
 * incarnation that would evict another from the vector: it must wait for a pull, which delivers the
 * remaining writes of the evicted incarnation. */
static bool is_next_dot(const struct soft *soft, struct soft_dot dot)
{
    const struct soft_line *line = soft_vector_line(&soft->vector, dot.owner);
    return soft_line_counter(line, dot.incarnation) == dot.counter - 1 &&
           (dot.counter > 1 || line->count < SOFT_INCARNATIONS);
}

static bool take_push(struct soft *soft, struct soft_peer *peer, struct reader *r)
{
    bool has_gap = false;
    while (reader_left(r) > 0) {
        struct soft_record record;
        if (!soft_record_read(r, &record) || record.dot.owner != peer->node) {
            return false;
        }
        if (merge_record(soft, peer, &record) && is_next_dot(soft, record.dot)) {
            soft->vector_unsaved = true;
            if (soft_vector_raise(&soft->vector, record.dot)) {
                soft_keep_look_again(soft);
            }
        }
        has_gap |= !soft_vector_has(&soft->vector, record.dot);
    }
    if (has_gap) {
        begin_pull(soft, peer);
    }
    return true;
}

static bool take_by_type(struct soft *soft, struct soft_peer *peer, uint8_t type, struct reader *r)
{
    switch (type) {
    case SOFT_BEAT:
        return soft_take_beat(soft, peer, r);
    case SOFT_PUSH:
        return soft->is_busy || take_push(soft, peer, r);
    case SOFT_WANT:
        return take_want(soft, peer, r);
    case SOFT_PAGE:
        return soft->is_busy || take_page(soft, peer, r);
    case SOFT_TOUCH:
        return take_touches(soft, r);
    case SOFT_AUDIT:
        return soft_take_audit(soft, peer, r);
    case SOFT_VERDICT:
        return soft_take_verdict(soft, peer, r);
    default:
        return false;
    }
}

void soft_set_busy(struct soft *soft, bool is_busy)
{
    soft->is_busy = is_busy;
}

enum err soft_receive(struct soft *soft, struct soft_now now, uint32_t from, struct bytes message)
{
    struct reader r = reader_of(message);
    uint8_t type = read_u8(&r);
    uint64_t incarnation = read_u64(&r);
    clk_ms clock = read_varint(&r);
    if (!reader_ok(&r) || message.len > SOFT_MESSAGE_MAX || incarnation == 0 ||
        (incarnation | clock) >= SOFT_NUMBER_LIMIT) {
        return ERR_BAD_INPUT;
    }
    soft_tick(soft, now);
    struct soft_peer *peer = from <= SOFT_NODE_MAX ? soft->peers[from] : NULL;
    if (peer == NULL) {
        return ERR_OK;
    }
    soft_clock_meet(soft, clock);
    soft_peer_heard(soft, peer, incarnation);
    const bool is_valid = type == SOFT_SUMMARY ? soft_take_summary(soft, peer, clock, &r)
                                               : take_by_type(soft, peer, type, &r);
    return is_valid ? ERR_OK : ERR_BAD_INPUT;
}
