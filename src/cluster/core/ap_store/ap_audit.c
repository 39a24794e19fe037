/* Audits find records that this node still holds although other nodes have removed them and
 * forgotten the removal (rule 7 in ap_store.h).
 *
 * Version vectors do not reveal such records: both nodes have seen the same writes, but their
 * digests for an owner differ. A node then lists its records of that owner, page by page. The peer
 * responds with the records that it has seen but no longer holds, and with what it holds instead.
 * An unnecessary audit costs messages but never loses a record. */
#include "ap_store/ap_store_priv.h"

enum {
    /* Consecutive mismatches before an audit, since digests differ briefly while writes are in
     * flight. */
    DOUBTS_MAX = 4
};

static void send_audit(struct soft *soft, struct soft_peer *peer)
{
    struct writer w = soft_begin(soft, &soft->message, SOFT_AUDIT);
    const struct soft_entry *entry;
    for (uint32_t looks = 0; looks < SOFT_PAGE_LOOKS && w.to->len < SOFT_PAGE_BYTES &&
                             (entry = soft_after(soft, &peer->audit_cursor)) != NULL;
         looks++) {
        const struct soft_record *record = &entry->record;
        if (!record->gone && soft_set_has(&peer->audited, record->dot.owner)) {
            soft_dot_write(&w, record->dot);
            write_blob(&w, record->key);
        }
    }
    write_u8(&w, 0);
    write_varint(&w, peer->audit_cursor);
    soft_send(soft, peer, &w);
    peer->audit_after = soft->now + SOFT_ASK_FOR;
}

void soft_audit_if_odd(struct soft *soft, struct soft_peer *peer, const struct soft_set *odd)
{
    if (!soft_vector_covers(&soft->vector, &peer->vector)) {
        return;
    }
    struct soft_set doubted = {{0}};
    bool again = false;
    for (uint32_t i = 0; i < soft->vector.count; i++) {
        const struct soft_line *line = &soft->vector.lines[i];
        if (!soft_set_has(odd, line->owner)) {
            soft_set_add(&peer->agreed, line->owner);
        } else if (soft_line_covers(soft_vector_line(&peer->vector, line->owner), line)) {
            soft_set_add(&doubted, line->owner);
            again |= soft_set_has(&peer->doubted, line->owner);
        }
    }
    peer->doubted = doubted;
    peer->doubts = again ? peer->doubts + 1 : 1;
    if (soft_set_is_empty(&doubted) || soft->now < peer->audit_after ||
        (peer->doubts < DOUBTS_MAX && !soft_vector_covers(&peer->vector, &soft->vector))) {
        return;
    }
    soft->counts.audits++;
    peer->audited = doubted;
    peer->audit_cursor = 0;
    peer->audit_end = soft->store.arrival;
    send_audit(soft, peer);
}

/* Reads the next (dot, key) pair of an audit message. Returns false at the end of the list, or if
 * the reader has failed. */
static bool read_named(struct reader *r, struct soft_dot *ret_dot, struct bytes *ret_key)
{
    if (reader_left(r) == 0 || *r->at == 0) {
        (void)read_u8(r);
        return false;
    }
    if (!soft_dot_read(r, ret_dot)) {
        (void)reader_take(r, SIZE_MAX);
    }
    *ret_key = read_blob(r, SOFT_KEY_MAX);
    return reader_ok(r);
}

bool soft_take_audit(struct soft *soft, struct soft_peer *peer, struct reader *r)
{
    struct soft_dot dot;
    struct bytes key;
    if (reader_left(r) > (size_t)2 * SOFT_PAGE_BYTES) {
        return false;
    }
    struct writer w = soft_begin(soft, &soft->message, SOFT_VERDICT);
    while (read_named(r, &dot, &key)) {
        const struct soft_entry *entry = soft_find(soft, key);
        if (soft_vector_has(&soft->vector, dot) &&
            (entry == NULL || !soft_dot_eq(entry->record.dot, dot))) {
            soft_dot_write(&w, dot);
            write_blob(&w, key);
            soft_dot_write(&w, entry != NULL ? entry->record.dot : dot);
        }
    }
    write_u8(&w, 0);
    write_varint(&w, read_varint(r));
    if (!reader_ok(r) || reader_left(r) > 0) {
        return false;
    }
    soft_send(soft, peer, &w);
    return true;
}

bool soft_take_verdict(struct soft *soft, struct soft_peer *peer, struct reader *r)
{
    struct soft_dot dot;
    struct soft_dot instead;
    struct bytes key;
    while (read_named(r, &dot, &key)) {
        if (!soft_dot_read(r, &instead)) {
            return false;
        }
        struct soft_entry *entry = soft_find(soft, key);
        /* If this node has not seen the write that the peer holds instead, the record is kept: a
         * pull will deliver that write. */
        if (entry != NULL && soft_dot_eq(entry->record.dot, dot) &&
            soft_vector_has(&soft->vector, instead)) {
            soft->counts.dropped++;
            soft_drop(soft, entry);
        }
    }
    uint64_t cursor = read_varint(r);
    if (!reader_ok(r) || reader_left(r) > 0) {
        return false;
    }
    if (cursor != peer->audit_cursor || soft_set_is_empty(&peer->audited)) {
        return true;
    }
    if (cursor < peer->audit_end) {
        send_audit(soft, peer);
        return true;
    }
    for (size_t i = 0; i < COUNT_OF(peer->agreed.words); i++) {
        peer->agreed.words[i] |= peer->audited.words[i];
    }
    peer->audited = (struct soft_set){{0}};
    return true;
}
