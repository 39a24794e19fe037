/* Recognizes documents: the keys that have a history because of their names.
 *
 * A recursive delete must record the documents among any number of other keys. It finds them
 * through the rows of their roots, such as "shop/nacos/". */
#include "shared_config/shared_config_priv.h"

enum {
    ROOT_ROW_PREFIX = 'd',
    ROOT_MAX = SHARED_CONFIG_PREFIX_MAX
};

#define FOLDER   BYTES_LITERAL(SHARED_CONFIG_DOCUMENTS)
#define ROOT_ROW bytes_of(&(uint8_t){SHARED_CONFIG_ROW_VERSION}, 1)

/* Returns the length of the first segment of `key` with its slash, or of `key` if it has none. */
static size_t first_segment_len(struct bytes key)
{
    return min_u64(bytes_find(key, '/') + 1, key.len);
}

size_t shared_config_document_root_len(struct bytes key)
{
    const size_t project_len = bytes_has_prefix(key, FOLDER) ? 0 : first_segment_len(key);
    const size_t len = project_len + FOLDER.len;
    return len <= ROOT_MAX && bytes_has_prefix(bytes_from(key, project_len), FOLDER) ? len : 0;
}

bool shared_config_names_one_document(struct bytes key)
{
    const size_t root_len = shared_config_document_root_len(key);
    struct bytes rest = bytes_from(key, root_len);
    rest = bytes_from(rest, first_segment_len(rest));
    rest = bytes_from(rest, first_segment_len(rest));
    return root_len > 0 && rest.len > 0 && rest.data[rest.len - 1] != '/';
}

enum err shared_config_is_document(struct table_txn *txn, struct bytes key, bool *ret_is_document)
{
    uint32_t level = 0;
    if (shared_config_document_root_len(key) > 0) {
        TRY(level_read_active(txn, &level));
    }
    *ret_is_document = level >= LEVEL_FIFTH;
    return ERR_OK;
}

/* ---- the rows of roots ----------------------------------------------------------------------- */

static struct bytes root_row_key(struct bytes root, uint8_t dest[1 + ROOT_MAX])
{
    dest[0] = ROOT_ROW_PREFIX;
    bytes_copy(dest + 1, root);
    return bytes_of(dest, 1 + root.len);
}

bool shared_config_is_root_row(struct bytes key, struct bytes row)
{
    return key.len > 1 && key.data[0] == ROOT_ROW_PREFIX && bytes_eq(row, ROOT_ROW) &&
           shared_config_document_root_len(bytes_from(key, 1)) == key.len - 1;
}

static enum err stop_at_first_key(void *context, struct bytes key, const struct kv_record *record)
{
    (void)context;
    (void)key;
    (void)record;
    return ERR_EXISTS;
}

enum err shared_config_update_root(struct apply *a, struct bytes key)
{
    bool is_document = false;
    TRY(shared_config_is_document(a->txn, key, &is_document));
    if (!is_document) {
        return ERR_OK;
    }
    uint8_t buffer[1 + ROOT_MAX];
    const struct bytes root = bytes_of(key.data, shared_config_document_root_len(key));
    const struct bytes row_key = root_row_key(root, buffer);
    const enum err err = kv_scan(a->txn, root, stop_at_first_key, NULL);
    if (err == ERR_EXISTS) {
        return table_put(a->txn, TABLE_SHARED, row_key, ROOT_ROW);
    }
    TRY(err);
    return err_ignore(table_delete(a->txn, TABLE_SHARED, row_key), ERR_NOT_FOUND);
}

struct document_scan {
    struct table_txn *txn;
    struct bytes prefix;
    kv_visit_fn *visit;
    void *context;
};

static enum err scan_root(void *context, struct bytes key, struct bytes row)
{
    const struct document_scan *scan = context;
    const struct bytes root = bytes_from(key, 1);
    (void)row;
    if (!shared_config_prefixes_overlap(root, scan->prefix)) {
        return ERR_OK;
    }
    return kv_scan(scan->txn, root.len > scan->prefix.len ? root : scan->prefix, scan->visit,
                   scan->context);
}

enum err shared_config_scan_documents(struct table_txn *txn, struct bytes prefix,
                                      kv_visit_fn *visit, void *context)
{
    uint8_t buffer[1 + ROOT_MAX];
    struct document_scan scan = {txn, prefix, visit, context};
    const struct bytes start = bytes_of(prefix.data, min_u64(first_segment_len(prefix), ROOT_MAX));
    return table_each(txn, TABLE_SHARED, root_row_key(start, buffer), scan_root, &scan);
}
