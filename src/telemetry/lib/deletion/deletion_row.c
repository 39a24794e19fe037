/* Encodes the commands that add and remove a deletion, and reads the stored deletions. */
#include "deletion/deletion_row.h"

#include "map/map.h"
#include "setting/setting.h"
#include "text/text.h"

#define DELETION_PREFIX BYTES_LITERAL("logs.deletion.")

enum {
    DELETION_VERSION = 3
};

void deletion_id(const struct deletion_request *deletion, char dest[DELETION_ID_SIZE])
{
    const struct hash_seed seed = {(uint64_t)deletion->from, (uint64_t)deletion->to};
    text_hex64(hash_bytes(seed, deletion->query), dest);
}

static struct bytes deletion_setting_name(const struct deletion_request *deletion,
                                          char dest[SETTING_NAME_MAX])
{
    bytes_copy(dest, DELETION_PREFIX);
    deletion_id(deletion, dest + DELETION_PREFIX.len);
    return bytes_of_str(dest);
}

enum err deletion_put_encode(const struct deletion_request *deletion, struct buf *to,
                             struct err_note *note)
{
    if (deletion->query.len > DELETION_QUERY_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "the query has %zu bytes, but the limit for a deletion is %d",
                            deletion->query.len, DELETION_QUERY_MAX);
    }
    uint8_t scratch[SETTING_VALUE_MAX];
    struct buf value = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    struct writer writer = writer_of(&value);
    write_u8(&writer, DELETION_VERSION);
    deletion_write(deletion, &writer);
    CHECK(writer.err == ERR_OK);
    struct deletion_filter *filter = NULL;
    TRY(deletion_filter_new(bytes_from(buf_bytes(&value), 1), INT64_MIN, INT64_MAX, NULL, &filter,
                            note));
    deletion_filter_free(filter);
    char name[SETTING_NAME_MAX];
    return setting_put_encode(deletion_setting_name(deletion, name), buf_bytes(&value), to);
}

enum err deletion_remove_encode(const struct deletion_request *deletion, struct buf *to)
{
    char name[SETTING_NAME_MAX];
    return setting_remove_encode(deletion_setting_name(deletion, name), to);
}

struct deletion_list_builder {
    struct table_txn *txn;
    struct buf *list;
    size_t count;
};

static enum err add_stored_deletion_to_list(void *context, struct bytes key, struct bytes row)
{
    (void)row;
    struct deletion_list_builder *walk = context;
    struct bytes value;
    TRY(setting_text(walk->txn, key, &value));
    if (value.len == 0 || value.data[0] != DELETION_VERSION || walk->count == DELETIONS_READ_MAX) {
        return ERR_OK;
    }
    value = bytes_from(value, 1);
    struct deletion_request deletion;
    struct writer to = writer_of(walk->list);
    if (deletion_next(&value, &deletion)) {
        deletion_write(&deletion, &to);
        walk->count++;
    }
    return to.err;
}

enum err deletion_list_read(void *list, struct table_txn *txn)
{
    struct deletion_list_builder walk = {.txn = txn, .list = list};
    return table_each(txn, TABLE_SETTINGS, DELETION_PREFIX, add_stored_deletion_to_list, &walk);
}
