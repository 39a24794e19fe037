/* Keeps the two views of shared configuration in sync: a write to a key updates its znode, and a
 * write to a znode updates its key. */
#include "list/list.h"
#include "shared_config/shared_config_priv.h"

enum {
    BODY_MAX = KV_KEY_MAX + KV_VALUE_MAX + 64
};

#define NO_DATA BYTES_LITERAL("")

/* ---- beginning and ending a command ---------------------------------------------------------- */

void shared_config_update_begin(struct shared_config_apply_ctx *w, struct apply *a,
                                enum shared_config_change_source origin)
{
    *w = (struct shared_config_apply_ctx){.a = a, .origin = origin};
    buf_init(&w->before, KV_VALUE_MAX);
    buf_init(&w->after, KV_VALUE_MAX);
    buf_init(&w->body, BODY_MAX);
}

void shared_config_enable_undo(struct shared_config_apply_ctx *w)
{
    w->undoes = w->a->undo == NULL; /* otherwise an enclosing command already handles the undo */
    if (w->undoes) {
        undo_begin(&w->undo, w->a);
    }
}

enum err shared_config_update_end(struct shared_config_apply_ctx *w, enum err err)
{
    if (w->undoes) {
        if (err == ERR_FULL || (err == ERR_OK && w->undo.err != ERR_OK)) {
            err = apply_refuse(w->a, ERR_TOO_LARGE, "the combined changes are too large");
        }
        enum err ended = undo_end(&w->undo, w->a, err == ERR_OK && w->a->result->err == ERR_OK);
        if (err == ERR_OK) {
            err = ended;
        }
    }
    buf_done(&w->before);
    buf_done(&w->after);
    buf_done(&w->body);
    return err;
}

/* ---- keys ------------------------------------------------------------------------------------ */

/* Reads a key's value into `*ret_value`, with the data copied into `copy`. */
static enum err read_value_copy(struct shared_config_apply_ctx *w, struct bytes key,
                                struct buf *copy, struct shared_config_value *ret_value)
{
    uint64_t index = 0;
    enum err err = shared_config_value_get(w->a->txn, key, ret_value, &index);
    buf_clear(copy);
    if (err == ERR_OK) {
        err = buf_append(copy, ret_value->data);
    }
    ret_value->data = copy->len > 0 ? buf_bytes(copy) : NO_DATA;
    return err;
}

/* Applies a KV command to `key`, and records the resulting change, if any, in the history. */
static enum err apply_and_record_kv_command(struct shared_config_apply_ctx *w, struct bytes key,
                                            uint16_t kind, struct bytes body, bool *ret_changed)
{
    struct shared_config_history_entry event = {.origin = w->origin, .key = key};
    *ret_changed = false;
    TRY(read_value_copy(w, key, &w->before, &event.before));
    TRY(kv_apply(w->a, kind, body));
    TRY(read_value_copy(w, key, &w->after, &event.after));
    *ret_changed = !shared_config_value_eq(&event.before, &event.after);
    if (!*ret_changed) {
        return ERR_OK;
    }
    TRY(shared_config_update_root(w->a, key));
    return shared_config_history_add(w->a, &event);
}

/* Writes or deletes a key, without changing the enclosing command's result value. `value` may be
 * borrowed from the transaction. */
static enum err put_or_delete_key(struct shared_config_apply_ctx *w, struct bytes key,
                                  const struct shared_config_value *value, bool *ret_changed)
{
    const struct kv_put put = {.key = key, .value = value->data, .flags = value->flags};
    uint64_t result = w->a->result->value;
    buf_clear(&w->body);
    enum err err = value->exists ? kv_put_encode(&put, &w->body)
                                 : kv_delete_encode(&(struct kv_delete){.key = key}, &w->body);
    if (err == ERR_OK) {
        err = apply_and_record_kv_command(w, key, value->exists ? KV_CMD_PUT : KV_CMD_DELETE,
                                          buf_bytes(&w->body), ret_changed);
    }
    w->a->result->value = result;
    return err;
}

bool shared_config_znode_is_shareable(const struct tree_node *node)
{
    const struct tree_client anybody = {0};
    return tree_kind_lasts(node->kind) && tree_may(node->acl, &anybody, TREE_READ);
}

enum err shared_config_sync_to_key(struct shared_config_apply_ctx *w,
                                   const struct shared_config_key_and_znode_path *name,
                                   bool was_set)
{
    struct tree_node node;
    struct shared_config_value value;
    uint64_t index = 0;
    bool changed = false;
    enum err err = tree_get(w->a->txn, shared_config_path(name), &node);
    bool shown =
        err == ERR_OK && shared_config_znode_is_shareable(&node) && node.data.len <= KV_VALUE_MAX;
    if (err == ERR_OK || err == ERR_NOT_FOUND) {
        err = shared_config_value_get(w->a->txn, shared_config_key(name), &value, &index);
    }
    TRY(err);
    value.exists = shown && (node.data.len > 0 || value.exists || was_set);
    value.data = shown ? node.data : NO_DATA;
    return put_or_delete_key(w, shared_config_key(name), &value, &changed);
}

/* ---- znodes ---------------------------------------------------------------------------------- */

/* Runs one znode operation. During a join it runs as the superuser, because the operator started
 * the join. */
static enum err run_znode_op(struct shared_config_apply_ctx *w, enum tree_op_kind kind,
                             struct bytes path, struct bytes data)
{
    const struct tree_id super = {BYTES_LITERAL("super"), NO_DATA};
    const struct tree_client client = {.id_count = w->origin == SHARED_CONFIG_BY_JOIN ? 1 : 0,
                                       .ids = &super};
    const struct tree_op op = {
        .kind = kind, .path = path, .data = data, .acl = tree_acl_open(), .version = -1};
    return tree_do(w->a, &client, &op, &w->refused);
}

/* Creates a znode together with any missing ancestors. */
static enum err create_znode_with_parents(struct shared_config_apply_ctx *w, struct bytes path,
                                          struct bytes data)
{
    struct tree_node node;
    struct bytes there = tree_parent(path);
    enum err err = ERR_OK;
    while ((err = tree_get(w->a->txn, there, &node)) == ERR_NOT_FOUND) {
        there = tree_parent(there);
    }
    for (size_t end = there.len + 1; err == ERR_OK && w->refused == TREE_OK; end++) {
        if (end == path.len) {
            return run_znode_op(w, TREE_OP_CREATE, path, data);
        }
        if (path.data[end] == '/') {
            err = run_znode_op(w, TREE_OP_CREATE, bytes_of(path.data, end), NO_DATA);
        }
    }
    return err;
}

/* Deletes the ancestors of `path` that have become empty, where that is permitted, because Spring
 * would read them as empty properties. The znode of the shared prefix itself is kept. */
static enum err delete_empty_ancestors(struct shared_config_apply_ctx *w, struct bytes path)
{
    size_t prefix_len = 0;
    enum err err = shared_config_prefix_len_of_key(w->a->txn, bytes_from(path, 1), &prefix_len);
    while (err == ERR_OK && w->refused == TREE_OK && tree_parent(path).len > prefix_len) {
        struct tree_node node;
        struct shared_config_value value = {0};
        uint64_t index = 0;
        path = tree_parent(path);
        err = tree_get(w->a->txn, path, &node);
        if (err == ERR_OK) {
            err = shared_config_value_get(w->a->txn, bytes_from(path, 1), &value, &index);
        }
        if (err != ERR_OK || value.exists || node.data.len > 0 || node.stat.children > 0 ||
            !shared_config_znode_is_shareable(&node)) {
            break;
        }
        err = run_znode_op(w, TREE_OP_DELETE, path, NO_DATA);
    }
    w->refused = TREE_OK;
    return err;
}

enum err shared_config_sync_to_znode(struct shared_config_apply_ctx *w,
                                     const struct shared_config_key_and_znode_path *name)
{
    struct bytes path = shared_config_path(name);
    struct shared_config_value value;
    struct tree_node node;
    w->refused = TREE_OK;
    enum err err = read_value_copy(w, shared_config_key(name), &w->after, &value);
    if (err == ERR_OK) {
        err = tree_get(w->a->txn, path, &node);
    }
    if (err == ERR_NOT_FOUND) {
        return value.exists ? create_znode_with_parents(w, path, value.data) : ERR_OK;
    }
    if (err != ERR_OK || (!shared_config_znode_is_shareable(&node) && !value.exists)) {
        return err;
    }
    if (!shared_config_znode_is_shareable(&node)) {
        w->refused = tree_kind_lasts(node.kind) ? TREE_NO_AUTH : TREE_NODE_EXISTS;
        return ERR_OK;
    }
    if (value.exists || node.stat.children > 0) {
        return bytes_eq(node.data, value.data) ? ERR_OK
                                               : run_znode_op(w, TREE_OP_SET, path, value.data);
    }
    TRY(run_znode_op(w, TREE_OP_DELETE, path, NO_DATA));
    if (w->refused == TREE_OK) {
        return delete_empty_ancestors(w, path);
    }
    return ERR_OK;
}

/* Updates the znode to match its key, like shared_config_sync_to_znode, and rejects the command if
 * the tree rejects the change. */
static enum err sync_znode_or_reject(struct shared_config_apply_ctx *w,
                                     const struct shared_config_key_and_znode_path *name)
{
    struct bytes path = shared_config_path(name);
    enum err err = shared_config_sync_to_znode(w, name);
    if (err != ERR_OK || w->refused == TREE_OK) {
        return err;
    }
    if (w->refused == TREE_NO_AUTH) {
        return apply_refuse_about(w->a, ERR_DENIED, "Permission denied by a ZooKeeper ACL", path);
    }
    return w->refused == TREE_QUOTA_EXCEEDED
               ? apply_refuse_about(w->a, ERR_TOO_LARGE, "a ZooKeeper quota has been reached", path)
               : apply_refuse_about(w->a, ERR_CONFLICT,
                                    "the change conflicts with an ephemeral or TTL znode", path);
}

/* ---- writing both views ---------------------------------------------------------------------- */

/* What a write to a key involves besides the key. */
struct key_treatment {
    bool has_znode;   /* the key is shared, and `name` is valid */
    bool has_history; /* the key has a znode or is a document */
    struct shared_config_key_and_znode_path name;
};

static enum err find_key_treatment(struct table_txn *txn, struct bytes key,
                                   struct key_treatment *ret_treatment)
{
    size_t prefix_len = 0;
    if (table_may_have_rows(txn, TABLE_SHARED)) {
        TRY(shared_config_prefix_len_of_key(txn, key, &prefix_len));
    }
    ret_treatment->has_znode =
        prefix_len > 0 && shared_config_name_from_key(key, &ret_treatment->name);
    ret_treatment->has_history = ret_treatment->has_znode;
    return ret_treatment->has_znode
               ? ERR_OK
               : shared_config_is_document(txn, key, &ret_treatment->has_history);
}

static enum err write_key_and_znode(struct shared_config_apply_ctx *w, struct bytes key,
                                    const struct key_treatment *treatment,
                                    const struct shared_config_value *value)
{
    bool changed = false;
    TRY(put_or_delete_key(w, key, value, &changed));
    if (treatment->has_znode && (changed || value->exists)) {
        return sync_znode_or_reject(w, &treatment->name);
    }
    return ERR_OK;
}

static enum err apply_key_write(struct shared_config_apply_ctx *w,
                                struct shared_config_key_write *item)
{
    struct key_treatment treatment;
    struct shared_config_value now;
    uint64_t index = 0;
    TRY(find_key_treatment(w->a->txn, item->key, &treatment));
    if (!treatment.has_history) {
        return shared_config_name_from_key(item->key, &treatment.name)
                   ? apply_refuse_about(w->a, ERR_NOT_FOUND, "the key is not shared", item->key)
                   : apply_refuse_about(w->a, ERR_BAD_INPUT, "the name is not valid for a znode",
                                        item->key);
    }
    TRY(shared_config_value_get(w->a->txn, item->key, &now, &index));
    if (item->has_cas && item->cas != index) {
        return apply_refuse_about(w->a, ERR_CONFLICT, "the key was changed concurrently",
                                  item->key);
    }
    item->value.flags = item->keeps_flags ? now.flags : item->value.flags;
    return write_key_and_znode(w, item->key, &treatment, &item->value);
}

enum err shared_config_apply_key_writes(struct shared_config_apply_ctx *w, struct bytes items)
{
    struct shared_config_history history;
    struct shared_config_key_write item;
    struct reader r = reader_of(items);
    enum err err = ERR_OK;
    while (err == ERR_OK && w->a->result->err == ERR_OK &&
           shared_config_key_write_next(&r, &item)) {
        err = apply_key_write(w, &item);
    }
    if (err == ERR_OK && w->a->result->err == ERR_OK) {
        err = shared_config_history_get(w->a->txn, &history);
        w->a->result->value = history.last;
    }
    return err;
}

/* ---- KV commands ----------------------------------------------------------------------------- */

/* The shared keys and documents of a subtree that one step removes. */
struct deletion_batch {
    struct table_allowance left;
    bool more;
    /* each key is followed by its length (u16), so the list can be read backwards */
    struct buf keys;
};

static enum err add_key_to_batch(void *context, struct bytes key, const struct kv_record *record)
{
    struct deletion_batch *batch = context;
    struct writer w = writer_of(&batch->keys);
    batch->more = table_is_spent(&batch->left);
    if (batch->more) {
        return ERR_CANCELED;
    }
    table_spend(&batch->left, 1, key.len + record->value.len);
    write_raw(&w, key);
    write_u16(&w, (uint16_t)key.len);
    return w.err;
}

static enum err collect_keys_to_delete(struct table_txn *txn, struct bytes subtree,
                                       struct deletion_batch *batch)
{
    struct bytes list;
    struct bytes prefix;
    enum err err = shared_config_get_prefixes(txn, &list);
    for (struct reader r = reader_of(list);
         err == ERR_OK && shared_config_next_name(&r, &prefix);) {
        if (shared_config_prefixes_overlap(prefix, subtree)) {
            err =
                kv_scan(txn, prefix.len > subtree.len ? prefix : subtree, add_key_to_batch, batch);
        }
    }
    if (err == ERR_OK) {
        err = shared_config_scan_documents(txn, subtree, add_key_to_batch, batch);
    }
    return err == ERR_CANCELED ? ERR_OK : err;
}

/* Deletes the collected keys from both views. Children go before their parents, which would
 * otherwise turn into folders first. A subtree too large for one atomic change is deleted in short
 * steps of KV_AT_ONCE keys. */
static enum err delete_collected_keys_and_znodes(struct shared_config_apply_ctx *w,
                                                 const struct deletion_batch *batch)
{
    struct bytes keys = buf_bytes(&batch->keys);
    uint32_t left = batch->more ? KV_AT_ONCE : SHARED_CONFIG_STEP_KEYS;
    const struct shared_config_value none = {0};
    while (w->a->result->err == ERR_OK && keys.len > 0 && left > 0) {
        struct key_treatment treatment;
        left--;
        size_t len = get_u16(keys.data + keys.len - sizeof(uint16_t));
        keys.len -= len + sizeof(uint16_t);
        struct bytes key = bytes_of(keys.data + keys.len, len);
        TRY(find_key_treatment(w->a->txn, key, &treatment));
        if (treatment.has_history) {
            TRY(write_key_and_znode(w, key, &treatment, &none));
        } else {
            buf_clear(&w->body);
            TRY(kv_delete_encode(&(struct kv_delete){.key = key}, &w->body));
            TRY(kv_apply(w->a, KV_CMD_DELETE, buf_bytes(&w->body)));
        }
    }
    return ERR_OK;
}

/* Deletes a KV subtree that may contain shared keys and documents. The other keys are deleted in
 * the last step. */
static enum err remove_subtree(struct apply *a, struct bytes subtree, uint16_t kind,
                               struct bytes body)
{
    struct shared_config_apply_ctx w;
    struct deletion_batch batch = {.left = {SHARED_CONFIG_STEP_KEYS, SHARED_CONFIG_STEP_BYTES}};
    buf_init(&batch.keys, SHARED_CONFIG_STEP_KEYS * (KV_KEY_MAX + sizeof(uint16_t)));
    enum err err = collect_keys_to_delete(a->txn, subtree, &batch);
    if (err != ERR_OK || batch.keys.len == 0) {
        buf_done(&batch.keys);
        TRY(err);
        return kv_apply(a, kind, body);
    }
    shared_config_update_begin(&w, a, SHARED_CONFIG_BY_CONSUL);
    shared_config_enable_undo(&w);
    err = delete_collected_keys_and_znodes(&w, &batch);
    if (err == ERR_OK && a->result->err == ERR_OK && !batch.more) {
        err = kv_apply(a, kind, body);
    }
    if (a->result->err == ERR_OK) {
        a->result->value = batch.more ? SHARED_CONFIG_UNFINISHED : KV_UNCOUNTED;
    }
    buf_done(&batch.keys);
    return shared_config_update_end(&w, err);
}

enum err shared_config_kv_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct key_treatment treatment;
    struct shared_config_apply_ctx w;
    struct bytes key;
    bool changed = false;
    if (!kv_command_key(body, &key)) {
        return kv_apply(a, kind, body);
    }
    if (kind == KV_CMD_DELETE_TREE || kind == KV_CMD_REMOVE_TREE) {
        return table_may_have_rows(a->txn, TABLE_SHARED) ? remove_subtree(a, key, kind, body)
                                                         : kv_apply(a, kind, body);
    }
    TRY(find_key_treatment(a->txn, key, &treatment));
    if (!treatment.has_history) {
        return kv_apply(a, kind, body);
    }
    shared_config_update_begin(&w, a, SHARED_CONFIG_BY_CONSUL);
    shared_config_enable_undo(&w);
    enum err err = apply_and_record_kv_command(&w, key, kind, body, &changed);
    /* sync even an unchanged key: a join may not have reached it yet */
    bool is_put = kind == KV_CMD_PUT && a->result->value != 0;
    if (err == ERR_OK && treatment.has_znode && (changed || is_put)) {
        err = sync_znode_or_reject(&w, &treatment.name);
    }
    return shared_config_update_end(&w, err);
}

/* ---- znode commands -------------------------------------------------------------------------- */

struct znode_to_key_mirror {
    struct tree_twin twin;
    struct apply *a;
    bool by_client;
    struct bytes prefixes;
};

static bool mirror_covers_path(const struct tree_twin *twin, struct bytes path)
{
    const struct znode_to_key_mirror *keys =
        CONTAINER_OF_CONST(twin, struct znode_to_key_mirror, twin);
    return shared_config_prefix_len_in_list(keys->prefixes, bytes_from(path, 1)) > 0;
}

static enum err mirror_znode_change(struct tree_twin *twin, enum tree_event event,
                                    struct bytes path)
{
    const struct znode_to_key_mirror *keys = CONTAINER_OF(twin, struct znode_to_key_mirror, twin);
    struct shared_config_key_and_znode_path name;
    struct shared_config_apply_ctx w;
    if (!mirror_covers_path(twin, path) ||
        !shared_config_name_from_key(bytes_from(path, 1), &name)) {
        return ERR_OK;
    }
    shared_config_update_begin(&w, keys->a, SHARED_CONFIG_BY_ZOOKEEPER);
    return shared_config_update_end(
        &w, shared_config_sync_to_key(&w, &name, keys->by_client && event == TREE_EVENT_DATA));
}

/* Applies a znode command and mirrors its changes to the shared keys. Commands that end a session
 * need no mirroring, because ephemeral znodes are never keys. */
enum err shared_config_tree_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    uint8_t copy[SHARED_CONFIG_PREFIXES_MAX * (SHARED_CONFIG_PREFIX_MAX + 2)];
    struct bytes list = {NULL, 0};
    bool follows = kind == TREE_CMD_CHANGE || kind == TREE_CMD_REAP || kind == TREE_CMD_AGAIN;
    follows = follows && table_may_have_rows(a->txn, TABLE_SHARED);
    if (follows) {
        TRY(shared_config_get_prefixes(a->txn, &list));
    }
    if (list.len == 0) {
        return tree_apply(a, kind, body);
    }
    if (list.len > sizeof(copy)) {
        return ERR_CORRUPT;
    }
    memcpy(copy, list.data, list.len);
    struct znode_to_key_mirror keys = {
        .twin = {1 + KV_KEY_MAX, KV_VALUE_MAX, mirror_covers_path, mirror_znode_change},
        .a = a,
        .by_client = kind == TREE_CMD_CHANGE,
        .prefixes = bytes_of(copy, list.len)};
    a->twin = &keys.twin;
    enum err err = tree_apply(a, kind, body);
    a->twin = NULL;
    return err;
}
