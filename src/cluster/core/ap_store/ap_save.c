/* Saves and loads the AP store as a sequence of file pieces.
 *
 * A piece holds the clock and one page of records, as if the node's next incarnation were pulling
 * from the current incarnation. The vector is written only after all the records that it covers, so
 * the file is valid wherever it is truncated. */
#include "ap_store/ap_store_priv.h"

bool ap_store_is_unsaved(const struct ap_store *store, bool *ret_rewrite)
{
    *ret_rewrite = store->must_rewrite;
    return store->must_rewrite || store->vector_unsaved || store->saved < store->index.arrival;
}

void ap_store_restart_save(struct ap_store *store)
{
    store->saved = 0;
    store->must_rewrite = false;
}

bool ap_store_save_piece(struct ap_store *store, struct buf *to)
{
    static const struct ap_version_vector nothing;
    struct writer w = writer_of(to);
    write_varint(&w, ap_current_write_timestamp(store));
    bool is_last = ap_encode_page_of_missing_records(store, &w, &nothing, &store->saved);
    CHECK(w.err == ERR_OK);
    store->vector_unsaved = !is_last;
    return is_last;
}

enum err ap_store_load_piece(struct ap_store *store, struct ap_clock_readings now,
                             struct bytes piece, bool after_gap)
{
    struct reader r = reader_of(piece);
    struct soft_record record;
    CHECK(store->last.counter == 0);
    ap_advance_clocks(store, now);
    store->started = store->now;
    store->load_refused |= after_gap;
    ap_advance_write_timestamp(store, read_varint(&r));
    while (ap_page_read_record(&r, &record)) {
        ap_new_incarnation_if_write_ahead(store, record.dot);
        /* The record that is later in the file wins, even if it compares lower, because a removal
         * between the two may have been forgotten. */
        struct ap_stored_record *old = ap_index_find(store, record.key);
        if (ap_index_has_capacity(store, old, &record, 2)) {
            ap_index_insert_or_replace(store, old, &record, CLK_NEVER);
        } else {
            store->counts.refused++;
            store->load_refused = true;
        }
    }
    uint64_t cursor;
    bool is_last;
    if (!ap_page_read_trailer(store, &r, &cursor, &is_last)) {
        store->load_refused = true;
        return ERR_BAD_INPUT;
    }
    if (is_last && !store->load_refused) {
        ap_merge_received_vector(store);
    }
    return ERR_OK;
}
