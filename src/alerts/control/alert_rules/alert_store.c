/* Maps the items of alerting to settings. See alert_store.h. */
#include "alert_rules/alert_store.h"

#include "receiver_secrets/receiver_secrets.h"

static const struct {
    char prefix[SETTING_NAME_MAX - ALERT_NAME_MAX + 1];
    const char *noun;
} ITEMS[] = {
    [ALERT_ITEM_RULE] = {ALERT_STORE_PREFIX "rule.", "rule"},
    [ALERT_ITEM_BUILTIN] = {ALERT_STORE_PREFIX "auto.", "rule"},
    [ALERT_ITEM_RECEIVER] = {RECEIVER_SETTING_PREFIX, "receiver"},
    [ALERT_ITEM_SILENCE] = {ALERT_STORE_PREFIX "mute.", "silence"},
    [ALERT_ITEM_RECORD] = {ALERT_STORE_PREFIX "open.", "rule"},
    [ALERT_ITEM_JOURNAL] = {ALERT_STORE_PREFIX "alog.", "rule"},
};

enum err alert_store_check_name(enum alert_store_item_kind item, struct bytes name,
                                struct err_note *note)
{
    bool is_valid = name.len > 0 && name.len <= ALERT_NAME_MAX;
    for (size_t i = 0; is_valid && i < name.len; i++) {
        const uint8_t byte = name.data[i];
        is_valid = (byte >= 'a' && byte <= 'z') || (byte >= '0' && byte <= '9') || byte == '_' ||
                   byte == '-';
    }
    return is_valid ? ERR_OK
                    : err_note_set(note, ERR_BAD_INPUT,
                                   "a %s name must be 1 to %d characters from a-z, 0-9, - and _",
                                   ITEMS[item].noun, ALERT_NAME_MAX);
}

static enum err make_item_setting_name(enum alert_store_item_kind item, struct bytes name,
                                       uint8_t dest[SETTING_NAME_MAX], struct bytes *ret_setting,
                                       struct err_note *note)
{
    const struct bytes prefix = bytes_of_str(ITEMS[item].prefix);
    TRY(alert_store_check_name(item, name, note));
    bytes_copy(dest, prefix);
    for (size_t i = 0; i < name.len; i++) {
        dest[prefix.len + i] = name.data[i] == '-' ? '.' : name.data[i];
    }
    *ret_setting = bytes_of(dest, prefix.len + name.len);
    return ERR_OK;
}

enum err alert_store_put_encode(enum alert_store_item_kind item, struct bytes name,
                                struct bytes value, struct buf *to, struct err_note *note)
{
    uint8_t scratch[SETTING_NAME_MAX];
    struct bytes setting;
    TRY(make_item_setting_name(item, name, scratch, &setting, note));
    return value.len > 0 && value.data[0] >= ALERT_STORE_VERSION
               ? setting_put_large_encode(setting, value, to)
               : setting_put_encode(setting, value, to);
}

enum err alert_store_remove_encode(enum alert_store_item_kind item, struct bytes name,
                                   struct buf *to, struct err_note *note)
{
    uint8_t scratch[SETTING_NAME_MAX];
    struct bytes setting;
    TRY(make_item_setting_name(item, name, scratch, &setting, note));
    return setting_remove_encode(setting, to);
}

enum err alert_store_replace_encode(enum alert_store_item_kind item, struct bytes name,
                                    struct bytes previous, struct bytes value, struct buf *to)
{
    uint8_t scratch[SETTING_NAME_MAX];
    struct bytes setting;
    TRY(make_item_setting_name(item, name, scratch, &setting, NULL));
    return setting_replace_encode(setting, previous, value, to);
}

enum err alert_store_get(struct table_txn *txn, enum alert_store_item_kind item, struct bytes name,
                         struct bytes *ret_value)
{
    uint8_t scratch[SETTING_NAME_MAX];
    struct bytes setting;
    return make_item_setting_name(item, name, scratch, &setting, NULL) == ERR_OK
               ? setting_text(txn, setting, ret_value)
               : ERR_NOT_FOUND;
}

struct alert_item_visitor {
    struct table_txn *txn;
    size_t prefix_len;
    alert_store_visit_fn *visit;
    void *context;
};

static enum err visit_item_row(void *context, struct bytes key, struct bytes row)
{
    (void)row;
    const struct alert_item_visitor *visitor = context;
    const struct bytes stored = bytes_from(key, visitor->prefix_len);
    char name[ALERT_NAME_MAX + 1] = "";
    struct bytes value;
    TRY(setting_text(visitor->txn, key, &value));
    for (size_t i = 0; i < stored.len && i < ALERT_NAME_MAX; i++) {
        name[i] = (char)(stored.data[i] == '.' ? '-' : stored.data[i]);
    }
    return visitor->visit(visitor->context, name, value);
}

enum err alert_store_for_each(struct table_txn *txn, enum alert_store_item_kind item,
                              alert_store_visit_fn *visit, void *context)
{
    const struct bytes prefix = bytes_of_str(ITEMS[item].prefix);
    struct alert_item_visitor visitor = {txn, prefix.len, visit, context};
    return table_each(txn, TABLE_SETTINGS, prefix, visit_item_row, &visitor);
}

enum err alert_store_for_range(struct table_txn *txn, enum alert_store_item_kind item,
                               const char *prefix, const char *from, alert_store_visit_fn *visit,
                               void *context)
{
    uint8_t scratch[2][SETTING_NAME_MAX];
    struct bytes common = bytes_of_str(ITEMS[item].prefix);
    struct alert_item_visitor visitor = {txn, common.len, visit, context};
    if (prefix[0] != '\0') {
        TRY(make_item_setting_name(item, bytes_of_str(prefix), scratch[0], &common, NULL));
    }
    struct bytes first = common;
    if (from[0] != '\0') {
        TRY(make_item_setting_name(item, bytes_of_str(from), scratch[1], &first, NULL));
    }
    struct table_scan scan;
    enum err visited = ERR_OK;
    enum err err = table_scan_from(&scan, txn, TABLE_SETTINGS, common, first);
    while (err == ERR_OK && visited == ERR_OK) {
        visited = visit_item_row(&visitor, scan.key, scan.value);
        err = table_scan_next(&scan);
    }
    table_scan_end(&scan);
    return visited != ERR_OK ? visited : err_ignore(err, ERR_NOT_FOUND);
}

bool alert_store_is_item_setting(enum alert_store_item_kind item, struct bytes setting)
{
    return bytes_has_prefix(setting, bytes_of_str(ITEMS[item].prefix));
}
