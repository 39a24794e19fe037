/* Dispatches the SHARED_CONFIG_CMD_* commands, and applies the commands that change the list of
 * shared prefixes. shared_config_codec.c describes the command bodies. */
#include "shared_config/shared_config.h"

#include "shared_config/shared_config_priv.h"

/* Stores the list of shared prefixes, with `prefix` added if `with` is true and removed
 * otherwise. */
static enum err store_prefix_added_or_removed(struct apply *a, struct bytes list,
                                              struct bytes prefix, bool with)
{
    struct bytes other;
    struct reader r = reader_of(list);
    struct writer w = writer_of_cleared_buf(a->record);
    write_u8(&w, SHARED_CONFIG_ROW_VERSION);
    while (shared_config_next_name(&r, &other)) {
        if (!bytes_eq(other, prefix)) {
            write_blob(&w, other);
        }
    }
    if (with) {
        write_blob(&w, prefix);
    }
    TRY(w.err);
    return a->record->len > 1
               ? apply_put(a, TABLE_SHARED, SHARED_CONFIG_PREFIXES_KEY, buf_bytes(a->record))
               : apply_delete(a, TABLE_SHARED, SHARED_CONFIG_PREFIXES_KEY);
}

/* Adds `prefix` to the shared prefixes, or rejects the command. */
static enum err add_prefix(struct apply *a, struct bytes prefix)
{
    struct bytes list;
    struct bytes other;
    uint32_t others = 0;
    TRY(shared_config_get_prefixes(a->txn, &list));
    if (!shared_config_prefix_is_valid(prefix)) {
        return shared_config_reject_malformed(a);
    }
    for (struct reader r = reader_of(list); shared_config_next_name(&r, &other);) {
        if (!bytes_eq(other, prefix) && shared_config_prefixes_overlap(other, prefix)) {
            return apply_refuse_about(a, ERR_CONFLICT, "it overlaps a prefix that is shared",
                                      other);
        }
        others += bytes_eq(other, prefix) ? 0 : 1;
    }
    return others < SHARED_CONFIG_PREFIXES_MAX
               ? store_prefix_added_or_removed(a, list, prefix, true)
               : apply_refuse(a, ERR_TOO_LARGE,
                              "at most 32 prefixes can be shared: share a common parent instead");
}

static enum err apply_share_prefix(struct apply *a, struct reader *r)
{
    struct bytes joining;
    struct bytes prefix = read_blob(r, SHARED_CONFIG_PREFIX_MAX);
    uint8_t keep = read_u8(r);
    if (!apply_body_whole(r) || keep > SHARED_CONFIG_KEEP_ZNODES) {
        return shared_config_reject_malformed(a);
    }
    TRY(shared_config_get_merging_prefix(a->txn, &joining));
    if (joining.len > 0) {
        return apply_refuse_about(
            a, ERR_FULL,
            "try again in a moment: the initial synchronization of a shared prefix is in progress",
            joining);
    }
    TRY(add_prefix(a, prefix));
    if (a->result->err != ERR_OK) {
        return ERR_OK;
    }
    return shared_config_merge_begin(a, prefix, (enum shared_config_conflict_rule)keep);
}

static enum err apply_unshare_prefix(struct apply *a, struct reader *r)
{
    struct bytes list;
    struct bytes joining = {NULL, 0};
    bool is_released = false;
    struct bytes prefix = read_blob(r, reader_left(r));
    if (!apply_body_whole(r)) {
        return shared_config_reject_malformed(a);
    }
    TRY(shared_config_get_prefixes(a->txn, &list));
    if (!shared_config_list_has(list, prefix)) {
        return apply_refuse_about(a, ERR_NOT_FOUND, "the prefix is not shared", prefix);
    }
    TRY(shared_config_release_overlaps(a->txn, prefix, false, &is_released));
    if (is_released) {
        return apply_refuse(
            a, ERR_CONFLICT,
            "a release is open under the prefix: promote or withdraw the release first");
    }
    TRY(store_prefix_added_or_removed(a, list, prefix, false));
    TRY(shared_config_get_merging_prefix(a->txn, &joining));
    return bytes_eq(joining, prefix) ? shared_config_merge_clear(a) : ERR_OK;
}

/* ---- the other commands ---------------------------------------------------------------------- */

static enum err apply_shared_key_writes(struct apply *a, struct reader *r, bool is_fifth)
{
    struct shared_config_apply_ctx w;
    struct shared_config_key_write item;
    uint32_t count = 0;
    uint8_t origin = read_u8(r);
    struct bytes items = read_raw(r, reader_left(r));
    struct reader list = reader_of(items);
    while (shared_config_key_write_next(&list, &item)) {
        count++;
    }
    const bool is_known = origin == SHARED_CONFIG_BY_SET || origin == SHARED_CONFIG_BY_ROLLBACK ||
                          (is_fifth && origin == SHARED_CONFIG_BY_NACOS);
    if (!reader_ok(r) || !reader_ok(&list) || !is_known) {
        return shared_config_reject_malformed(a);
    }
    if (count > SHARED_CONFIG_STEP_KEYS || items.len > SHARED_CONFIG_STEP_BYTES) {
        return apply_refuse(a, ERR_TOO_LARGE, "a change can have at most 1000 keys and 2 MiB");
    }
    shared_config_update_begin(&w, a, (enum shared_config_change_source)origin);
    shared_config_enable_undo(&w);
    return shared_config_update_end(&w, shared_config_apply_key_writes(&w, items));
}

static enum err restore_prefixes(struct apply *a, struct bytes row)
{
    struct bytes prefix;
    struct reader r = shared_config_row_reader(row);
    while (a->result->err == ERR_OK && shared_config_next_name(&r, &prefix)) {
        TRY(add_prefix(a, prefix));
    }
    return !reader_ok(&r) ? shared_config_reject_malformed(a) : ERR_OK;
}

/* Restores one row from a backup. This is allowed only in the staging copy of the tables that a
 * restore fills, which is discarded after a rejection. In the live tables the keys and znodes would
 * not match the restored rows. */
static enum err apply_restore_row_from_backup(struct apply *a, struct reader *r, bool is_fifth)
{
    uint8_t table = read_u8(r);
    struct bytes key = read_blob(r, reader_left(r));
    struct bytes row = read_raw(r, reader_left(r));
    if (!reader_ok(r) || !a->txn->other || (table != TABLE_SHARED && table != TABLE_RELEASES)) {
        return shared_config_reject_malformed(a);
    }
    if (table == TABLE_RELEASES) {
        return shared_config_release_restore_row(a, key, row);
    }
    if (!is_fifth && shared_config_row_needs_fifth(key, row)) {
        return shared_config_reject_malformed(a);
    }
    if (shared_config_is_root_row(key, row)) {
        return table_put(a->txn, TABLE_SHARED, key, row);
    }
    if (bytes_eq(key, SHARED_CONFIG_PREFIXES_KEY)) {
        return restore_prefixes(a, row);
    }
    return bytes_eq(key, SHARED_CONFIG_JOIN_KEY) ? shared_config_merge_restore_progress(a, row)
                                                 : shared_config_history_restore_row(a, key, row);
}

enum err shared_config_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r = reader_of(body);
    const bool is_fifth = read_u8(&r) == LEVEL_FIFTH &&
                          (kind == SHARED_CONFIG_CMD_CHANGE || kind == SHARED_CONFIG_CMD_AGAIN);
    if (!is_fifth) {
        TRY(apply_body_open(body, &r));
    }
    switch (kind) {
    case SHARED_CONFIG_CMD_BEGIN:
        return apply_share_prefix(a, &r);
    case SHARED_CONFIG_CMD_END:
        return apply_unshare_prefix(a, &r);
    case SHARED_CONFIG_CMD_CHANGE:
        return apply_shared_key_writes(a, &r, is_fifth);
    case SHARED_CONFIG_CMD_AGAIN:
        return apply_restore_row_from_backup(a, &r, is_fifth);
    default:
        return shared_config_release_apply(a, kind, &r);
    }
}
