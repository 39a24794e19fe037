/* Implements the undo log that rolls back table writes row by row (see table_undo in table.h).
 *
 * Each undo record ends with its length, so that the log can be read backwards:
 *   table u8 | row existed u8 | key length u16 | value length u32 | key | value |
 *   length of the preceding fields u32 */
#include "bytes/bytes.h"
#include "check/check.h"
#include "table/table_priv.h"

enum {
    NOTE_HEAD = 1 + 1 + 2 + 4
};

enum err table_note(struct table_txn *txn, enum table_id number, struct bytes key,
                    const struct bytes *old)
{
    struct buf *notes = txn->replaced;
    struct bytes value = old != NULL ? *old : (struct bytes){NULL, 0};
    if (notes == NULL) {
        return ERR_OK;
    }
    size_t before = notes->len;
    struct writer out = writer_of(notes);
    write_u8(&out, (uint8_t)((unsigned)number & ~(unsigned)TABLE_SIDE_BIT));
    write_u8(&out, old != NULL ? 1 : 0);
    write_u16(&out, (uint16_t)key.len);
    write_u32(&out, (uint32_t)value.len);
    write_raw(&out, key);
    write_raw(&out, value);
    write_u32(&out, (uint32_t)(NOTE_HEAD + key.len + value.len));
    if (out.err != ERR_OK) {
        notes->len = before;
    }
    return out.err;
}

static enum err restore_row(struct table_txn *txn, struct bytes note)
{
    struct reader r = reader_of(note);
    enum table_id table = (enum table_id)read_u8(&r);
    bool was_there = read_u8(&r) != 0;
    size_t key_len = read_u16(&r);
    size_t value_len = read_u32(&r);
    struct bytes key = read_raw(&r, key_len);
    struct bytes value = read_raw(&r, value_len);
    CHECK(reader_ok(&r) && reader_left(&r) == 0);
    if (was_there) {
        return table_put(txn, table, key, value);
    }
    enum err err = table_delete(txn, table, key);
    return err == ERR_NOT_FOUND ? ERR_OK : err; /* the row was created and then deleted again */
}

enum err table_undo(struct table_txn *txn)
{
    struct buf *notes = txn->replaced;
    enum err err = ERR_OK;
    CHECK(notes != NULL);
    txn->replaced = NULL;
    while (notes->len > 0 && err == ERR_OK) {
        size_t end = notes->len - sizeof(uint32_t);
        size_t begin = end - get_u32(notes->data + end);
        err = restore_row(txn, bytes_of(notes->data + begin, end - begin));
        notes->len = begin;
    }
    return err;
}
