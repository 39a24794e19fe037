/* Lists the replicated commands (machine_table.h) and the hooks (machine_hooks.h) of the kv
 * subsystem. */
#include "kv_machine/kv_machine.h"

#include "kv/kv.h"
#include "machine_hooks/machine_hooks.h"
#include "restore/restore_rows.h"
#include "session/session.h"
#include "shared_config/shared_config.h"
#include "tree/tree.h"

static const struct machine_kind KEYS[] = {
    {KV_CMD_PUT, 1, "kv_put", shared_config_kv_apply, kv_apply},
    {KV_CMD_DELETE, 1, "kv_delete", shared_config_kv_apply, NULL},
    {KV_CMD_DELETE_TREE, 1, "kv_delete_tree", shared_config_kv_apply, NULL},
    {KV_CMD_REMOVE_TREE, 2, "kv_remove_tree", shared_config_kv_apply, NULL},
    {KV_CMD_HOLD, 2, "kv_hold", shared_config_kv_apply, kv_apply},
};

static const struct machine_kind SESSIONS[] = {
    {SESSION_CMD_OPEN, 1, "session_open", session_apply, NULL},
    {SESSION_CMD_ATTACH, 1, "session_attach", session_apply, NULL},
};

static const struct machine_kind ZNODES[] = {
    {TREE_CMD_CHANGE, 1, "tree_change", shared_config_tree_apply, NULL},
    {TREE_CMD_END_SESSION, 1, "tree_end_session", shared_config_tree_apply, NULL},
    {TREE_CMD_REAP, 1, "tree_reap", shared_config_tree_apply, NULL},
    {TREE_CMD_AGAIN, 1, "tree_again", shared_config_tree_apply, tree_apply},
    {TREE_CMD_CHILDREN_AGAIN, 1, "tree_children_again", shared_config_tree_apply, tree_apply},
    {TREE_CMD_SEEN, 1, "tree_seen", shared_config_tree_apply, tree_apply},
    {TREE_CMD_CLOSE_SESSION, 2, "tree_close_session", shared_config_tree_apply, NULL},
};

static const struct machine_kind SHARED[] = {
    {SHARED_CONFIG_CMD_BEGIN, 2, "share_begin", shared_config_apply, NULL},
    {SHARED_CONFIG_CMD_END, 2, "share_end", shared_config_apply, NULL},
    {SHARED_CONFIG_CMD_CHANGE, 2, "share_change", shared_config_apply, NULL},
    {SHARED_CONFIG_CMD_RELEASE, 2, "share_release", shared_config_apply, NULL},
    {SHARED_CONFIG_CMD_READERS, 2, "share_readers", shared_config_apply, NULL},
    {SHARED_CONFIG_CMD_PROMOTE, 2, "share_promote", shared_config_apply, NULL},
    {SHARED_CONFIG_CMD_WITHDRAW, 2, "share_withdraw", shared_config_apply, NULL},
    {SHARED_CONFIG_CMD_AGAIN, 2, "share_again", shared_config_apply, shared_config_apply},
};

_Static_assert(KV_REMOVED_MAX *(KV_KEY_MAX + 16) <= RESTORE_REMOVED_MAX, "removed subtrees fit");

static enum err encode_restored_zxid(struct restore_rows *rows, uint16_t *ret_kind)
{
    *ret_kind = TREE_CMD_SEEN;
    return tree_seen_encode(rows->applied, &rows->body);
}

static enum err encode_restored_row(struct restore_rows *rows, enum table_id table,
                                    struct bytes key, struct bytes value, uint16_t *ret_kind)
{
    struct kv_removed removed = {buf_bytes(&rows->removed)};
    bool is_gone = false;
    switch ((int)table) {
    case TABLE_META: /* A backup lists the removed subtrees before all keys. */
        return kv_decode_tombstones_row(key, value, &removed)
                   ? buf_append(&rows->removed, removed.markers)
                   : ERR_OK;
    case TABLE_KV:
        TRY(kv_row_is_gone(&removed, key, value, &is_gone));
        return is_gone ? ERR_OK : kv_again_encode(key, value, &rows->body, ret_kind);
    case TABLE_SHARED:
    case TABLE_RELEASES:
        *ret_kind = SHARED_CONFIG_CMD_AGAIN;
        return shared_config_restore_row_encode(table, key, value, &rows->body);
    default:
        return tree_row_again_encode(table, key, value, rows->applied, &rows->body, ret_kind);
    }
}

static enum err keep_zxid_across_restore(struct apply *a, bool spares_members)
{
    (void)spares_members;
    return tree_keep_zxid(a);
}

static bool get_command_table_and_key(uint16_t kind, struct bytes body, enum table_id *ret_table,
                                      struct bytes *ret_key)
{
    *ret_table = TABLE_KV;
    return kind >> 8 == KV_CMD_PUT >> 8 && kv_command_key(body, ret_key);
}

static const struct machine_hooks HOOKS = {
    .gc[0] = {shared_config_is_merging, shared_config_merge_step},
    .gc[2] = {kv_needs_gc, kv_gc_step},
    .gc[3] = {tree_needs_gc, tree_gc_step},
    .expected_row = get_command_table_and_key,
    .encode_start = encode_restored_zxid,
    .encode_row = encode_restored_row,
    .keep = keep_zxid_across_restore,
};

const struct machine_subsystem_commands KV_MACHINE = {
    .families[KV_CMD_PUT >> 8] = {KEYS, COUNT_OF(KEYS)},
    .families[SESSION_CMD_OPEN >> 8] = {SESSIONS, COUNT_OF(SESSIONS)},
    .families[TREE_CMD_CHANGE >> 8] = {ZNODES, COUNT_OF(ZNODES)},
    .families[SHARED_CONFIG_CMD_BEGIN >> 8] = {SHARED, COUNT_OF(SHARED)},
    .hooks = &HOOKS,
};
