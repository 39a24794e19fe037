/* Implements the partial restore (merge): builds the item list and applies it to the live state
 * (restore_merge.h). */
#include "restore_merge/restore_merge.h"

#include "access/access_table.h"
#include "external_node/external_node_departed.h"
#include "lock/lock.h"
#include "machine/machine_table.h"
#include "prepared_query/prepared_query.h"
#include "restore_merge/restore_precheck.h"
#include "restore_merge/restore_priv.h"
#include "shared_config/shared_config.h"
#include "txn/txn.h"

enum {
    MERGE_SHOWN_MAX = 256 /* maximum length of a name in the reply */
};

/* ---- the item list and the reply ------------------------------------------------------------- */

enum err restore_item_add(const struct restore_item *item, struct buf *list)
{
    size_t before = list->len;
    struct writer w = writer_of(list);
    write_u32(&w, 0);
    write_u8(&w, (uint8_t)item->thing);
    write_blob(&w, item->name);
    write_blob(&w, item->node);
    write_raw(&w, item->body);
    enum err err = list->len - before > RESTORE_ITEM_MAX ? ERR_TOO_LARGE : w.err;
    if (err == ERR_OK) {
        put_u32(list->data + before, (uint32_t)(list->len - before - sizeof(uint32_t)));
    } else {
        list->len = before;
    }
    return err;
}

const char *restore_thing_name(enum restore_item_kind kind)
{
    static const char *const NAMES[] = {"item",    "item", "node",  "service", "check",
                                        "session", "key",  "query", "access"};
    return NAMES[kind <= RESTORE_ACCESS ? kind : 0];
}

enum err restore_piece_encode(uint64_t number, struct bytes piece, struct buf *to)
{
    uint8_t key[sizeof(number)];
    struct buf body;
    struct writer w = writer_of(to);
    put_u64_be(key, number);
    buf_init(&body, RESTORE_ITEM_MAX);
    enum err err =
        kv_put_encode(&(struct kv_put){.key = bytes_of(key, sizeof(key)), .value = piece}, &body);
    write_u16(&w, KV_CMD_PUT);
    write_blob(&w, buf_bytes(&body));
    buf_done(&body);
    TRY(err);
    return w.err;
}

uint64_t restore_reply_open(struct bytes reply, struct reader *ret_skipped)
{
    size_t len = reply.len < sizeof(uint64_t) ? 0 : reply.len - sizeof(uint64_t);
    struct reader count = reader_of(bytes_from(reply, len));
    *ret_skipped = reader_of(bytes_of(reply.data, len));
    return read_u64(&count);
}

bool restore_told_next(struct reader *skipped, struct restore_item *ret_item)
{
    *ret_item = (struct restore_item){.thing = (enum restore_item_kind)read_u8(skipped)};
    ret_item->name = read_blob(skipped, MERGE_SHOWN_MAX);
    ret_item->body = read_blob(skipped, APPLY_REASON_MAX);
    return reader_ok(skipped);
}

/* ---- running nested commands ----------------------------------------------------------------- */

/* The state of a merge, which lasts for the application of one log entry. */
struct restore_merge_state {
    struct apply a; /* apply context for the nested commands */
    struct apply_result verdict;
    struct buf reply;
    struct buf body;
    struct writer report;
    uint64_t skipped_count;
    struct access_id caller;
    struct buf callers_token; /* command body that recreates the caller's token */
    bool has_access;          /* the list had an access control item */
    bool acls_enabled;
    struct restore_missing_acls missing;
};

/* Applies the nested command whose body is in self->body, and leaves its result in self->verdict.
 * If `err` says that encoding the body failed, the command is rejected with that error. */
static enum err apply_nested_command(struct restore_merge_state *self, enum err err,
                                     machine_apply_fn *apply, uint16_t kind)
{
    self->verdict = (struct apply_result){.err = ERR_OK};
    buf_clear(&self->reply);
    if (err == ERR_OK) {
        err = apply(&self->a, kind, buf_bytes(&self->body));
    } else {
        err = apply_refuse(&self->a, err, err_text(err));
    }
    buf_clear(&self->body);
    return err;
}

static enum err report_skipped_item(struct restore_merge_state *self,
                                    const struct restore_item *item, struct bytes why)
{
    if (self->skipped_count++ < RESTORE_REPORTED_MAX) {
        write_u8(&self->report, (uint8_t)item->thing);
        write_blob(&self->report,
                   bytes_of(item->name.data,
                            item->name.len < MERGE_SHOWN_MAX ? item->name.len : MERGE_SHOWN_MAX));
        write_blob(&self->report,
                   bytes_of(why.data, why.len < APPLY_REASON_MAX ? why.len : APPLY_REASON_MAX));
    }
    return self->report.err;
}

/* Runs the command for `item` like apply_nested_command. If the command is rejected, records the
 * item as skipped. */
static enum err apply_item_command(struct restore_merge_state *self,
                                   const struct restore_item *item, enum err err,
                                   machine_apply_fn *apply, uint16_t kind)
{
    err = apply_nested_command(self, err, apply, kind);
    struct reader reply = reader_of(buf_bytes(&self->reply));
    struct txn_item error;
    if (err == ERR_OK && self->verdict.err != ERR_OK) {
        return report_skipped_item(self, item, bytes_of_str(self->verdict.reason));
    }
    bool failed = err == ERR_OK && kind == TXN_CMD_RUN && self->verdict.value == TXN_FAILED &&
                  txn_item_next(&reply, &error);
    return failed ? report_skipped_item(self, item, error.text) : err;
}

/* ---- removing the existing data -------------------------------------------------------------- */

/* Deletes all keys one at a time. This is the fallback for keys shared with ZooKeeper, since the
 * znode tree may reject the deletion of some of them. */
static enum err delete_keys_individually(struct restore_merge_state *self)
{
    uint8_t key[KV_KEY_MAX];
    struct table_scan scan;
    enum err err = table_scan(&scan, self->a.txn, TABLE_KV, bytes_of(NULL, 0));
    while (err == ERR_OK && scan.key.len <= sizeof(key)) {
        const struct restore_item item = {.thing = RESTORE_KEY,
                                          .name = bytes_of(key, scan.key.len)};
        memcpy(key, scan.key.data, scan.key.len);
        table_scan_end(&scan);
        err = apply_item_command(
            self, &item, kv_delete_encode(&(struct kv_delete){.key = item.name}, &self->body),
            shared_config_kv_apply, KV_CMD_DELETE);
        TRY(err);
        err = table_scan_from(&scan, self->a.txn, TABLE_KV, bytes_of(NULL, 0), item.name);
        if (err == ERR_OK && bytes_eq(scan.key, item.name)) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err clear_kv_store(struct restore_merge_state *self)
{
    do {
        TRY(apply_nested_command(self,
                                 kv_remove_tree_encode(bytes_of(NULL, 0), KV_AT_ONCE, &self->body),
                                 shared_config_kv_apply, KV_CMD_REMOVE_TREE));
    } while (self->verdict.err == ERR_OK && self->verdict.value == SHARED_CONFIG_UNFINISHED);
    return self->verdict.err != ERR_OK ? delete_keys_individually(self) : ERR_OK;
}

/* These three visitors store the id of the first object and stop the iteration. */
static enum err find_first_session(void *id, const struct lock_session *session)
{
    *(struct access_id *)id = session->id;
    return ERR_CANCELED;
}

static enum err find_first_query(void *id, const struct prepared_query *query)
{
    *(struct access_id *)id = query->id;
    return ERR_CANCELED;
}

static enum err find_first_acl_object(void *id, const struct access_object *object)
{
    const struct access_id *stays = object->kind == ACCESS_TOKEN    ? &ACCESS_ANONYMOUS
                                    : object->kind == ACCESS_POLICY ? &ACCESS_MANAGEMENT
                                                                    : NULL;
    *(struct access_id *)id = object->id;
    return stays != NULL && access_id_eq(&object->id, stays) ? ERR_OK : ERR_CANCELED;
}

/* Ends all Consul sessions completely. No session is left half ended, because the snapshot may
 * contain a session with the same id. */
static enum err end_all_sessions(struct restore_merge_state *self)
{
    struct table_allowance all = {UINT32_MAX, UINT64_MAX};
    struct access_id id;
    enum err err = lock_collect_garbage(&self->a, &all);
    while (err == ERR_OK) {
        err = lock_each_session(self->a.txn, LOCK_OF_SESSIONS, find_first_session, &id);
        if (err != ERR_CANCELED) {
            break;
        }
        do {
            err = apply_nested_command(self,
                                       lock_end_encode(lock_session_number(&id), 0, &self->body),
                                       lock_apply, LOCK_CMD_END);
        } while (err == ERR_OK && self->verdict.value == LOCK_UNFINISHED);
    }
    return err;
}

static enum err remove_all_prepared_queries(struct restore_merge_state *self)
{
    struct access_id id;
    enum err err = ERR_OK;
    while (err == ERR_OK) {
        err = prepared_query_each(self->a.txn, find_first_query, &id);
        if (err != ERR_CANCELED) {
            break;
        }
        err = apply_nested_command(self, prepared_query_remove_encode(&id, &self->body),
                                   lock_apply_prepared_query, PREPARED_QUERY_CMD_REMOVE);
        if (err == ERR_OK && self->verdict.err != ERR_OK) {
            err = ERR_CORRUPT;
        }
    }
    return err;
}

static enum err remove_external_node(struct restore_merge_state *self, uint32_t number)
{
    struct external_node_node node;
    enum err err = ERR_OK;
    do {
        err = external_node_get(self->a.txn, number, &node, NULL);
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_OK : err;
        }
        const struct txn_op op = {
            .what = TXN_NODE, .verb = TXN_DRAIN, .node = node.name, .key = node.id};
        err = txn_encode_header(&self->body);
        if (err == ERR_OK) {
            err = txn_op_add(&op, &self->body);
        }
        err = apply_nested_command(self, err, txn_apply, TXN_CMD_RUN);
    } while (err == ERR_OK && self->verdict.err == ERR_OK && self->verdict.value == TXN_UNFINISHED);
    return err;
}

static enum err remove_non_agent_external_nodes(struct restore_merge_state *self)
{
    enum err err = ERR_OK;
    for (uint32_t node = 0; err == ERR_OK;) {
        bool is_agent = false;
        err = restore_next_external_node(self->a.txn, node, &node);
        if (err == ERR_OK) {
            err = external_node_is_agent(self->a.txn, node, &is_agent);
        }
        if (err == ERR_OK && !is_agent) {
            err = remove_external_node(self, node);
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err remove_all_acl_objects_of_kind(struct restore_merge_state *self,
                                               enum access_object_kind kind)
{
    struct access_id id;
    enum err err = ERR_OK;
    while (err == ERR_OK) {
        err = access_each(self->a.txn, kind, find_first_acl_object, &id);
        if (err != ERR_CANCELED) {
            break;
        }
        err = apply_nested_command(self, access_remove_encode(kind, &id, &self->body), access_apply,
                                   ACCESS_CMD_REMOVE);
        if (err == ERR_OK && self->verdict.err != ERR_OK) {
            err = ERR_CORRUPT;
        }
    }
    return err;
}

/* ---- applying the items ---------------------------------------------------------------------- */

/* Removes the existing access control data before the first access item. The caller's token is also
 * removed, and is recreated last, because the snapshot may contain its id or its secret. */
static enum err clear_acl_data(struct restore_merge_state *self)
{
    const struct restore_item all = {.thing = RESTORE_ACCESS,
                                     .name = BYTES_LITERAL("(policies, roles, tokens)")};
    struct access_state state;
    struct access_object token;
    enum err err = access_state_get(self->a.txn, &state);
    self->has_access = true;
    self->acls_enabled = err == ERR_OK && state.on;
    if (!self->acls_enabled) {
        TRY(err);
        return report_skipped_item(self, &all,
                                   BYTES_LITERAL("ACLs are not enabled in this cluster: run "
                                                 "\"flotilla access init\" first"));
    }
    err = access_get(self->a.txn, ACCESS_TOKEN, &self->caller, &token);
    if (err == ERR_OK) {
        /* A token from a login is kept even if the snapshot does not restore its auth method. */
        enum access_put_mode mode = token.name.len > 0 ? ACCESS_AGAIN : ACCESS_CREATE;
        err = access_put_encode(mode, &token, &self->callers_token);
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    TRY(remove_all_acl_objects_of_kind(self, ACCESS_TOKEN));
    TRY(remove_all_acl_objects_of_kind(self, ACCESS_BINDING));
    TRY(remove_all_acl_objects_of_kind(self, ACCESS_METHOD));
    TRY(remove_all_acl_objects_of_kind(self, ACCESS_ROLE));
    return remove_all_acl_objects_of_kind(self, ACCESS_POLICY);
}

/* Reserves the last token slot for the caller's token. If `item` has just filled that slot, removes
 * the item's token again and reports it as skipped. */
static enum err keep_capacity_for_caller_token(struct restore_merge_state *self,
                                               const struct restore_item *item)
{
    struct access_state state;
    struct access_id id;
    TRY(access_state_get(self->a.txn, &state));
    if (state.tokens < ACCESS_TOKENS_MAX || !access_id_parse(item->name, &id)) {
        return ERR_OK;
    }
    TRY(apply_nested_command(self, access_remove_encode(ACCESS_TOKEN, &id, &self->body),
                             access_apply, ACCESS_CMD_REMOVE));
    return report_skipped_item(self, item,
                               BYTES_LITERAL("the cluster has reached its limit of ACL tokens"));
}

static enum err merge_acl_item(struct restore_merge_state *self, const struct restore_item *item)
{
    enum err err = self->has_access ? ERR_OK : clear_acl_data(self);
    if (err != ERR_OK || !self->acls_enabled) {
        return err;
    }
    err = apply_item_command(self, item, buf_append(&self->body, item->body), access_apply,
                             ACCESS_CMD_PUT);
    if (err == ERR_OK && self->callers_token.len > 0) {
        return keep_capacity_for_caller_token(self, item);
    }
    return err;
}

static enum err record_required_acl_if_missing(struct restore_merge_state *self,
                                               const struct restore_item *item)
{
    struct access_id id;
    if (item->body.len != 1 + sizeof(id.bytes)) {
        return report_skipped_item(self, item, BYTES_LITERAL("the item is malformed"));
    }
    memcpy(id.bytes, item->body.data + 1, sizeof(id.bytes));
    return restore_record_acl_if_missing(
        &self->missing, self->a.txn,
        item->body.data[0] == ACCESS_ROLE ? ACCESS_ROLE : ACCESS_POLICY, &id);
}

/* Removes the grants of the anonymous token, which cannot itself be deleted. If the default policy
 * is allow, the grants are kept, because they can then only restrict the token. */
static enum err clear_anonymous_grants(struct restore_merge_state *self, struct access_object token)
{
    struct access_state state;
    TRY(access_state_get(self->a.txn, &state));
    token.grants.len = 0;
    return state.allow
               ? ERR_OK
               : apply_nested_command(self, access_put_encode(ACCESS_AGAIN, &token, &self->body),
                                      access_apply, ACCESS_CMD_PUT);
}

static enum err revoke_role_or_token(struct restore_merge_state *self, enum access_object_kind kind,
                                     const struct access_id *id)
{
    char text[ACCESS_ID_TEXT];
    struct access_object holder;
    TRY(access_get(self->a.txn, kind, id, &holder));
    access_id_text(id, text);
    const struct restore_item item = {
        .thing = RESTORE_ACCESS, .name = kind == ACCESS_ROLE ? holder.name : bytes_of_str(text)};
    TRY(report_skipped_item(self, &item, BYTES_LITERAL(RESTORE_MISSING_POLICY)));
    if (kind == ACCESS_TOKEN && access_id_eq(id, &ACCESS_ANONYMOUS)) {
        return clear_anonymous_grants(self, holder);
    }
    TRY(apply_nested_command(self, access_remove_encode(kind, id, &self->body), access_apply,
                             ACCESS_CMD_REMOVE));
    return kind == ACCESS_ROLE
               ? restore_record_acl_if_missing(&self->missing, self->a.txn, kind, id)
               : ERR_OK;
}

static enum err revoke_holders_of_missing_acls(struct restore_merge_state *self,
                                               enum access_object_kind kind)
{
    struct buf ids;
    buf_init(&ids, (size_t)ACCESS_TOKENS_MAX * ACCESS_ID_BYTES);
    enum err err = self->acls_enabled
                       ? restore_find_users_of_missing_acls(&self->missing, self->a.txn, kind, &ids)
                       : ERR_OK;
    for (size_t at = 0; err == ERR_OK && at < ids.len; at += ACCESS_ID_BYTES) {
        struct access_id id;
        memcpy(id.bytes, ids.data + at, sizeof(id.bytes));
        err = revoke_role_or_token(self, kind, &id);
    }
    buf_done(&ids);
    return err;
}

static enum err merge_catalog_item(struct restore_merge_state *self,
                                   const struct restore_item *item)
{
    struct member node;
    struct registry_instance instance;
    bool is_agent = false;
    enum err err = external_node_any_find(self->a.txn, item->node, &node);
    bool is_member = err == ERR_OK && !registry_is_outside(node.node);
    if (err == ERR_OK) {
        err = external_node_is_agent(self->a.txn, node.node, &is_agent);
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (!is_member && !is_agent) {
        return apply_item_command(self, item, buf_append(&self->body, item->body), txn_apply,
                                  TXN_CMD_RUN);
    }
    err = item->thing == RESTORE_SERVICE && registry_id_ok(item->name, REGISTRY_ID_MAX)
              ? registry_instance_on(self->a.txn, node.node, item->name, &instance)
              : ERR_OK;
    return err == ERR_NOT_FOUND
               ? report_skipped_item(self, item,
                                     BYTES_LITERAL("its node is a member of this cluster, so the "
                                                   "node's applications register here directly"))
               : err;
}

static enum err merge_session(struct restore_merge_state *self, const struct restore_item *item)
{
    struct member node;
    enum err err = external_node_any_find(self->a.txn, item->node, &node);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND
                   ? report_skipped_item(self, item,
                                         BYTES_LITERAL("the session's node does not exist"))
                   : err;
    }
    return apply_item_command(self, item,
                              lock_reencode_create_for_node(node.node, item->body, &self->body),
                              lock_apply, LOCK_CMD_CREATE);
}

/* Restores one key. If the session that locks the key was not restored, the lock is dropped, since
 * nothing would ever release it. */
static enum err merge_key(struct restore_merge_state *self, const struct restore_item *item)
{
    struct kv_record record;
    struct access_id id;
    struct lock_session session;
    if (kv_record_decode(item->body, &record) != ERR_OK) {
        return report_skipped_item(self, item, BYTES_LITERAL("the item is malformed"));
    }
    enum err err = access_id_parse(record.session, &id)
                       ? lock_session_get(self->a.txn, &id, &session)
                       : ERR_NOT_FOUND;
    TRY(err_ignore(err, ERR_NOT_FOUND));
    record.session.len = err == ERR_OK ? record.session.len : 0;
    return apply_item_command(self, item, kv_hold_encode(item->name, &record, &self->body),
                              shared_config_kv_apply, KV_CMD_HOLD);
}

static enum err merge_item(struct restore_merge_state *self, struct bytes text)
{
    struct reader r = reader_of(text);
    struct restore_item item = {.thing = (enum restore_item_kind)read_u8(&r)};
    item.name = read_blob(&r, reader_left(&r));
    item.node = read_blob(&r, EXTERNAL_NODE_NAME_MAX);
    item.body = read_raw(&r, reader_left(&r));
    switch (reader_ok(&r) ? (int)item.thing : 0) {
    case RESTORE_CALLER:
        if (item.body.len == sizeof(self->caller.bytes)) {
            memcpy(self->caller.bytes, item.body.data, item.body.len);
        }
        return ERR_OK;
    case RESTORE_NODE:
    case RESTORE_SERVICE:
    case RESTORE_CHECK:
        return merge_catalog_item(self, &item);
    case RESTORE_SESSION:
        return merge_session(self, &item);
    case RESTORE_KEY:
        return merge_key(self, &item);
    case RESTORE_QUERY:
        return apply_item_command(self, &item, buf_append(&self->body, item.body),
                                  lock_apply_prepared_query, PREPARED_QUERY_CMD_CREATE);
    case RESTORE_ACCESS:
        return merge_acl_item(self, &item);
    case RESTORE_NEEDED:
        return record_required_acl_if_missing(self, &item);
    default:
        return report_skipped_item(self, &item, BYTES_LITERAL("the item is malformed"));
    }
}

/* Appends piece `number` to `list`, then applies and removes all complete items. ERR_NOT_FOUND and
 * ERR_FULL mean that the piece is missing or invalid, which ends the list. */
static enum err apply_item_list_chunk(struct restore_merge_state *self, uint64_t number,
                                      struct buf *list)
{
    uint8_t key[sizeof(number)];
    struct kv_record piece;
    put_u64_be(key, number);
    table_turn(self->a.txn, true);
    enum err err = kv_get(self->a.txn, bytes_of(key, sizeof(key)), &piece);
    table_turn(self->a.txn, false);
    if (err == ERR_OK) {
        err = buf_append(list, piece.value);
    }
    struct bytes rest = buf_bytes(list);
    while (err == ERR_OK && rest.len >= sizeof(uint32_t) &&
           rest.len - sizeof(uint32_t) >= get_u32(rest.data)) {
        struct bytes item = bytes_of(rest.data + sizeof(uint32_t), get_u32(rest.data));
        rest = bytes_from(rest, sizeof(uint32_t) + item.len);
        err = merge_item(self, item);
    }
    buf_consume(list, list->len - rest.len);
    return err;
}

static enum err replace_state_with_items(struct restore_merge_state *self, uint64_t pieces)
{
    struct buf list;
    enum err err = clear_kv_store(self);
    if (err == ERR_OK) {
        err = end_all_sessions(self);
    }
    if (err == ERR_OK) {
        err = remove_all_prepared_queries(self);
    }
    if (err == ERR_OK) {
        err = remove_non_agent_external_nodes(self);
    }
    buf_init(&list, RESTORE_ITEM_MAX + RESTORE_PIECE_MAX);
    for (uint64_t number = 0; number < pieces && err == ERR_OK; number++) {
        err = apply_item_list_chunk(self, number, &list);
    }
    buf_done(&list);
    if (err != ERR_OK && err != ERR_NOT_FOUND && err != ERR_FULL) {
        return err;
    }
    TRY(revoke_holders_of_missing_acls(self, ACCESS_ROLE));
    TRY(revoke_holders_of_missing_acls(self, ACCESS_TOKEN));
    if (self->callers_token.len == 0) {
        return ERR_OK;
    }
    return apply_nested_command(self, buf_append(&self->body, buf_bytes(&self->callers_token)),
                                access_apply, ACCESS_CMD_PUT);
}

enum err restore_merge(struct apply *a, uint64_t pieces, uint64_t *ret_left_out)
{
    enum err err = restore_check_removal_limit(a->txn);
    if (err != ERR_OK) {
        return err != ERR_TOO_LARGE ? err : apply_refuse(a, err, RESTORE_REPLACED_TOO_MANY);
    }
    struct restore_merge_state self = {.a = *a, .report = writer_of(a->reply)};
    self.a.changes = NULL;
    self.a.result = &self.verdict;
    self.a.reply = &self.reply;
    buf_init(&self.reply, TABLE_VALUE_MAX);
    buf_init(&self.body, TABLE_VALUE_MAX);
    buf_init(&self.callers_token, RESTORE_ITEM_MAX);
    err = replace_state_with_items(&self, pieces);
    *ret_left_out = self.skipped_count;
    buf_done(&self.reply);
    buf_done(&self.body);
    buf_done(&self.callers_token);
    return err;
}
