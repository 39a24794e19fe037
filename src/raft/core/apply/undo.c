/* Makes multi-operation commands atomic: holds back change notifications, then either sends them or
 * rolls back the writes. */
#include "apply/undo.h"

#include "check/check.h"

enum {
    DELETED = 1,
    BELOW = 2
};

void undo_begin(struct apply_undo_log *undo, struct apply *a)
{
    CHECK(a->undo == NULL);
    *undo = (struct apply_undo_log){.err = ERR_OK};
    buf_init(&undo->replaced, UNDO_REPLACED_MAX);
    buf_init(&undo->tables, UNDO_CHANGES_MAX);
    buf_init(&undo->changes, UNDO_CHANGES_MAX);
    a->undo = undo;
    table_set_undo_log(a->txn, &undo->replaced);
}

void undo_hold(struct apply_undo_log *undo, const struct apply_change *change)
{
    struct writer tables = writer_of(&undo->tables);
    struct writer w = writer_of(&undo->changes);
    write_u8(&tables, (uint8_t)change->table);
    write_u8(&tables, (change->deleted ? DELETED : 0) | (change->below ? BELOW : 0));
    write_u8(&w, change->what);
    write_blob(&w, change->key);
    write_blob(&w, change->more);
    if (undo->err == ERR_OK) {
        undo->err = w.err;
    }
}

size_t undo_change_count(const struct apply_undo_log *undo)
{
    return undo->tables.len / 2;
}

static void send_deferred_change_notices(struct apply_undo_log *undo, struct apply *a)
{
    struct reader tables = reader_of(buf_bytes(&undo->tables));
    struct reader r = reader_of(buf_bytes(&undo->changes));
    while (reader_left(&r) > 0) {
        struct apply_change change = {.table = (enum table_id)read_u8(&tables)};
        uint8_t flags = read_u8(&tables);
        change.deleted = (flags & DELETED) != 0;
        change.below = (flags & BELOW) != 0;
        change.what = read_u8(&r);
        change.key = read_blob(&r, reader_left(&r));
        change.more = read_blob(&r, reader_left(&r));
        apply_report(a, &change);
    }
}

enum err undo_end(struct apply_undo_log *undo, struct apply *a, bool keep)
{
    enum err err = ERR_OK;
    CHECK(a->undo == undo);
    a->undo = NULL;
    if (keep) {
        CHECK(undo->err == ERR_OK);
        table_set_undo_log(a->txn, NULL);
        send_deferred_change_notices(undo, a);
    } else {
        err = table_undo(a->txn);
    }
    buf_done(&undo->replaced);
    buf_done(&undo->tables);
    buf_done(&undo->changes);
    return err;
}
