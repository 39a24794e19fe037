/* Stores the consistency mode (CP or AP) that has been set for each service.
 *
 *   command:       version u8 = 2, or 4 for a long name | mode u8 | service blob
 *   TABLE_MODES    service key -> version u8 = 1 | mode u8
 *   TABLE_INDEXES  'a' -> number of modes, u32 */
#include "registry/registry_priv.h"

enum {
    MODE_BODY_VERSION = 2,
    MODE_ROW_VERSION = 1
};

static const uint8_t modes_count_key[] = {APPLY_INDEX_MODES};

const char *registry_mode_name(enum registry_mode mode)
{
    return mode == REGISTRY_CP ? "CP" : mode == REGISTRY_AP ? "AP" : "";
}

enum err registry_mode_encode(struct bytes service, enum registry_mode mode, struct buf *to)
{
    if (!registry_id_ok(service, REGISTRY_NAME_MAX)) {
        return service.len > REGISTRY_NAME_MAX ? ERR_TOO_LARGE : ERR_BAD_INPUT;
    }
    struct writer w = writer_of(to);
    write_u8(&w, service.len > REGISTRY_RELEASED_NAME_MAX ? LEVEL_FOURTH : MODE_BODY_VERSION);
    write_u8(&w, (uint8_t)mode);
    write_blob(&w, service);
    return w.err;
}

static enum err decode_mode_row(struct bytes row, enum registry_mode *ret_mode)
{
    if (row.len != 2 || row.data[0] != MODE_ROW_VERSION ||
        (row.data[1] != REGISTRY_CP && row.data[1] != REGISTRY_AP)) {
        return ERR_CORRUPT;
    }
    *ret_mode = (enum registry_mode)row.data[1];
    return ERR_OK;
}

enum err registry_mode_restore_encode(struct bytes key, struct bytes row, struct buf *to)
{
    enum registry_mode mode = REGISTRY_MODE_NONE;
    enum err err = decode_mode_row(row, &mode);
    if (err == ERR_OK) {
        err = registry_mode_encode(key, mode, to);
    }
    return err == ERR_BAD_INPUT || err == ERR_TOO_LARGE ? ERR_CORRUPT : err;
}

enum err registry_mode_get(struct table_txn *txn, struct bytes service,
                           enum registry_mode *ret_mode)
{
    struct registry_part key;
    struct bytes row = {NULL, 0};
    enum err err = registry_service_key(service, &key)
                       ? table_get(txn, TABLE_MODES, registry_part_bytes(&key), &row)
                       : ERR_NOT_FOUND;
    if (err == ERR_NOT_FOUND) {
        *ret_mode = REGISTRY_MODE_NONE;
        return ERR_OK;
    }
    TRY(err);
    return decode_mode_row(row, ret_mode);
}

static enum err count_services_with_mode(struct table_txn *txn, uint32_t *ret_count)
{
    struct bytes row = {NULL, 0};
    enum err err = table_get(txn, TABLE_INDEXES, bytes_of(modes_count_key, 1), &row);
    struct reader r = reader_of(row);
    *ret_count = read_u32(&r);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err registry_apply_mode(struct apply *a, struct reader *r, uint8_t version)
{
    uint8_t mode = read_u8(r);
    struct bytes service = read_blob(r, REGISTRY_NAME_MAX);
    struct registry_part key;
    enum registry_mode old = REGISTRY_MODE_NONE;
    uint32_t count = 0;
    if (!apply_body_whole(r) || mode > REGISTRY_AP || !registry_id_ok(service, REGISTRY_NAME_MAX) ||
        registry_name_length_fault(service.len, version) != NULL ||
        !registry_service_key(service, &key)) {
        return registry_malformed(a);
    }
    TRY(registry_mode_get(a->txn, service, &old));
    TRY(count_services_with_mode(a->txn, &count));
    if (old == (enum registry_mode)mode) {
        return ERR_OK;
    }
    if (old == REGISTRY_MODE_NONE && count == REGISTRY_MODES_MAX) {
        return apply_refuse(a, ERR_FULL, "at most 65536 services have a mode of their own");
    }
    const uint8_t row[] = {MODE_ROW_VERSION, mode};
    uint8_t counted[sizeof(count)];
    put_u32(counted, old == REGISTRY_MODE_NONE    ? count + 1
                     : mode == REGISTRY_MODE_NONE ? count - 1
                                                  : count);
    a->result->value = 1;
    if (mode == REGISTRY_MODE_NONE) {
        TRY(apply_delete(a, TABLE_MODES, registry_part_bytes(&key)));
    } else {
        TRY(apply_put(a, TABLE_MODES, registry_part_bytes(&key), bytes_of(row, sizeof(row))));
    }
    return apply_put(a, TABLE_INDEXES, bytes_of(modes_count_key, 1),
                     bytes_of(counted, sizeof(counted)));
}
