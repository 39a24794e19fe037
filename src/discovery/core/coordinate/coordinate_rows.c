/* Stores and reads the network coordinates that clients have written. */
#include "coordinate/coordinate.h"
#include "external_node/external_node.h"

enum err coordinate_put_encode(uint32_t node, const struct coordinate *c, struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_u32(&w, node);
    coordinate_write(&w, c);
    return w.err;
}

static enum err decode_coordinate_row(struct bytes row, struct coordinate *ret_coordinate,
                                      clk_ms *ret_written_ms)
{
    struct reader r = reader_of(row);
    *ret_written_ms = read_u64(&r);
    return coordinate_read(&r, ret_coordinate) && apply_body_whole(&r) ? ERR_OK : ERR_CORRUPT;
}

enum err coordinate_restore_encode(struct bytes key, struct bytes row, struct buf *to)
{
    struct coordinate c;
    clk_ms written_ms = 0;
    if (key.len != sizeof(uint32_t) || decode_coordinate_row(row, &c, &written_ms) != ERR_OK) {
        return ERR_CORRUPT;
    }
    uint32_t node = get_u32_be(key.data);
    return registry_is_outside(node) ? coordinate_put_encode(node, &c, to) : ERR_OK;
}

enum err coordinate_get(struct table_txn *txn, uint32_t node, struct coordinate *ret_coordinate,
                        clk_ms *ret_written_ms)
{
    uint8_t key[sizeof(node)];
    struct bytes row;
    put_u32_be(key, node);
    TRY(table_get(txn, TABLE_COORDINATES, bytes_of(key, sizeof(key)), &row));
    return decode_coordinate_row(row, ret_coordinate, ret_written_ms);
}

enum err coordinate_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r;
    struct coordinate c;
    struct member member;
    uint8_t key[sizeof(uint32_t)];
    if (kind != COORDINATE_CMD_PUT || apply_body_open(body, &r) != ERR_OK) {
        return ERR_UNSUPPORTED;
    }
    uint32_t node = read_u32(&r);
    if (!coordinate_read(&r, &c) || !apply_body_whole(&r)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the coordinate is malformed");
    }
    enum err err = external_node_or_member_get(a->txn, node, &member);
    if (err == ERR_NOT_FOUND) {
        return apply_refuse(a, err, "the coordinate's node is not in the catalog");
    }
    struct writer w = writer_of_cleared_buf(a->record);
    write_u64(&w, a->time_ms);
    coordinate_write(&w, &c);
    put_u32_be(key, node);
    TRY(err);
    TRY(w.err);
    TRY(apply_area_bump(a, APPLY_AREA_COORDINATES));
    return apply_put(a, TABLE_COORDINATES, bytes_of(key, sizeof(key)), buf_bytes(a->record));
}
