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
    MISMATCHES_MAX = 4
};

static void send_record_ids_for_audit(struct ap_store *store, struct ap_peer *peer)
{
    struct writer w = ap_message_begin(store, &store->message, AP_MSG_AUDIT);
    const struct ap_stored_record *entry;
    for (uint32_t examined = 0; examined < AP_PAGE_SCAN_MAX && w.to->len < AP_PAGE_BYTES &&
                                (entry = ap_index_next(store, &peer->audit_cursor)) != NULL;
         examined++) {
        const struct soft_record *record = &entry->record;
        if (!record->gone && ap_node_set_has(&peer->audited, record->dot.owner)) {
            ap_write_id_encode(&w, record->dot);
            write_blob(&w, record->key);
        }
    }
    write_u8(&w, 0);
    write_varint(&w, peer->audit_cursor);
    ap_message_send(store, peer, &w);
    peer->audit_after = store->now + AP_REQUEST_TIMEOUT;
}

void ap_audit_if_digests_differ(struct ap_store *store, struct ap_peer *peer,
                                const struct ap_node_set *differing)
{
    if (!ap_vector_covers(&store->vector, &peer->vector)) {
        return;
    }
    struct ap_node_set mismatched = {{0}};
    bool again = false;
    for (uint32_t i = 0; i < store->vector.count; i++) {
        const struct ap_version_vector_entry *line = &store->vector.lines[i];
        if (!ap_node_set_has(differing, line->owner)) {
            ap_node_set_add(&peer->agreed, line->owner);
        } else if (ap_vector_entry_covers(ap_vector_entry_of_owner(&peer->vector, line->owner),
                                          line)) {
            ap_node_set_add(&mismatched, line->owner);
            again |= ap_node_set_has(&peer->mismatched, line->owner);
        }
    }
    peer->mismatched = mismatched;
    peer->mismatch_count = again ? peer->mismatch_count + 1 : 1;
    if (ap_node_set_is_empty(&mismatched) || store->now < peer->audit_after ||
        (peer->mismatch_count < MISMATCHES_MAX &&
         !ap_vector_covers(&peer->vector, &store->vector))) {
        return;
    }
    if (!ap_try_start_repair(store, &store->audit_after)) {
        return;
    }
    store->counts.audits++;
    peer->audited = mismatched;
    peer->audit_cursor = 0;
    peer->audit_end = store->index.arrival;
    send_record_ids_for_audit(store, peer);
}

/* Reads the next (dot, key) pair of an audit message. Returns false at the end of the list, or if
 * the reader has failed. */
static bool read_audited_write_id_and_key(struct reader *r, struct ap_write_id *ret_dot,
                                          struct bytes *ret_key)
{
    if (reader_left(r) == 0 || *r->at == 0) {
        (void)read_u8(r);
        return false;
    }
    if (!ap_write_id_decode(r, ret_dot)) {
        (void)reader_take(r, SIZE_MAX);
    }
    *ret_key = read_blob(r, AP_KEY_MAX);
    return reader_ok(r);
}

bool ap_receive_audit(struct ap_store *store, struct ap_peer *peer, struct reader *r)
{
    struct ap_write_id dot;
    struct bytes key;
    if (reader_left(r) > (size_t)2 * AP_PAGE_BYTES) {
        return false;
    }
    struct writer w = ap_message_begin(store, &store->message, AP_MSG_AUDIT_REPLY);
    while (read_audited_write_id_and_key(r, &dot, &key)) {
        const struct ap_stored_record *entry = ap_index_find(store, key);
        if (ap_vector_has_write(&store->vector, dot) &&
            (entry == NULL || !ap_write_id_eq(entry->record.dot, dot))) {
            ap_write_id_encode(&w, dot);
            write_blob(&w, key);
            ap_write_id_encode(&w, entry != NULL ? entry->record.dot : dot);
        }
    }
    write_u8(&w, 0);
    write_varint(&w, read_varint(r));
    if (!reader_ok(r) || reader_left(r) > 0) {
        return false;
    }
    ap_message_send(store, peer, &w);
    return true;
}

bool ap_receive_audit_reply(struct ap_store *store, struct ap_peer *peer, struct reader *r)
{
    struct ap_write_id dot;
    struct ap_write_id instead;
    struct bytes key;
    while (read_audited_write_id_and_key(r, &dot, &key)) {
        if (!ap_write_id_decode(r, &instead)) {
            return false;
        }
        struct ap_stored_record *entry = ap_index_find(store, key);
        /* If this node has not seen the write that the peer holds instead, the record is kept: a
         * pull will deliver that write. */
        if (entry != NULL && ap_write_id_eq(entry->record.dot, dot) &&
            ap_vector_has_write(&store->vector, instead)) {
            store->counts.dropped++;
            ap_index_drop(store, entry);
        }
    }
    uint64_t cursor = read_varint(r);
    if (!reader_ok(r) || reader_left(r) > 0) {
        return false;
    }
    if (cursor != peer->audit_cursor || ap_node_set_is_empty(&peer->audited)) {
        return true;
    }
    if (cursor < peer->audit_end) {
        send_record_ids_for_audit(store, peer);
        return true;
    }
    for (size_t i = 0; i < COUNT_OF(peer->agreed.bits); i++) {
        peer->agreed.bits[i] |= peer->audited.bits[i];
    }
    peer->audited = (struct ap_node_set){{0}};
    return true;
}
