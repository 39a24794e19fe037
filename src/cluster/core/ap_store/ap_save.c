/* Saves and loads the AP store as a sequence of file pieces.
 *
 * A piece holds the clock and one page of records, as if the node's next incarnation were pulling
 * from the current incarnation. The vector is written only after all the records that it covers, so
 * the file is valid wherever it is truncated. */
#include "ap_store/ap_store_priv.h"

bool soft_is_unsaved(const struct soft *soft, bool *ret_anew)
{
    *ret_anew = soft->must_save_anew;
    return soft->must_save_anew || soft->vector_unsaved || soft->saved < soft->store.arrival;
}

void soft_save_anew(struct soft *soft)
{
    soft->saved = 0;
    soft->must_save_anew = false;
}

bool soft_save(struct soft *soft, struct buf *to)
{
    static const struct soft_vector nothing;
    struct writer w = writer_of(to);
    write_varint(&w, soft_clock(soft));
    bool is_last = soft_page_write(soft, &w, &nothing, &soft->saved);
    CHECK(w.err == ERR_OK);
    soft->vector_unsaved = !is_last;
    return is_last;
}

enum err soft_load(struct soft *soft, struct soft_now now, struct bytes piece, bool after_gap)
{
    struct reader r = reader_of(piece);
    struct soft_record record;
    CHECK(soft->last.counter == 0);
    soft_tick(soft, now);
    soft->started = soft->now;
    soft->load_refused |= after_gap;
    soft_clock_meet(soft, read_varint(&r));
    while (soft_page_next(&r, &record)) {
        soft_outlive_dot(soft, record.dot);
        /* The record that is later in the file wins, even if it compares lower, because a removal
         * between the two may have been forgotten. */
        struct soft_entry *old = soft_find(soft, record.key);
        if (soft_has_room(soft, old, &record, 2)) {
            soft_install(soft, old, &record, CLK_NEVER);
        } else {
            soft->counts.refused++;
            soft->load_refused = true;
        }
    }
    uint64_t cursor;
    bool is_last;
    if (!soft_page_end(soft, &r, &cursor, &is_last)) {
        soft->load_refused = true;
        return ERR_BAD_INPUT;
    }
    if (is_last && !soft->load_refused) {
        soft_join_said(soft);
    }
    return ERR_OK;
}
