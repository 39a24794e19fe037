/* Decodes the operations of a Consul transaction, and finds the operations that fail before it
 * runs.
 *
 * Source: Consul's HTTP API, "Transactions". */
#include "consul_kv/consul_session.h"
#include "consul_kv/consul_txn.h"
#include "web_instances/web_instances.h"

enum {
    INTEGER_DIGITS = 18 /* any number with this many digits fits a jansson integer */
};

/* Verb names in the order of enum txn_verb. The verbs up to delete-cas apply to all kinds of
 * target. */
static const char *const verb_names[] = {
    "get",          "set",      "cas",         "delete",        "delete-cas",
    "get-or-empty", "get-tree", "check-index", "check-session", "check-not-exists",
    "lock",         "unlock",   "delete-tree"};
_Static_assert(COUNT_OF(verb_names) == TXN_DELETE_TREE, "every verb of clients has a name");

/* Indexed by enum txn_object_kind. */
static const char *const what_names[] = {"", "KV", "Node", "Service", "Check"};

/* ---- numbers --------------------------------------------------------------------------------- */

/* Copies JSON text, putting quotes around long numbers. Flags have 64 bits, but jansson's integers
 * have only 63. */
static enum err quote_long_numbers(struct bytes text, struct buf *to)
{
    struct writer w = writer_of(to);
    size_t copied = 0;
    bool in_string = false;
    for (size_t at = 0; at < text.len; at++) {
        uint8_t c = text.data[at];
        size_t end = at;
        in_string = in_string != (c == '"');
        at += in_string && c == '\\' ? 1 : 0;
        while (!in_string && end < text.len && text.data[end] >= '0' && text.data[end] <= '9') {
            end++;
        }
        if (end > at + INTEGER_DIGITS) {
            write_raw(&w, bytes_of(text.data + copied, at - copied));
            write_u8(&w, '"');
            write_raw(&w, bytes_of(text.data + at, end - at));
            write_u8(&w, '"');
            copied = end;
        }
        at = end > at ? end - 1 : at;
    }
    write_raw(&w, bytes_from(text, copied));
    return w.err;
}

static enum err decode_u64(struct consul_txn *txn, const json_t *object, const char *name,
                           uint64_t *ret_number)
{
    const json_t *value = NULL;
    TRY(web_json_fields(object, &(struct web_field){name, WEB_ANY, &value}, 1, &txn->ops.note));
    if (value == NULL) {
        return ERR_OK;
    }
    if (json_is_integer(value) && json_integer_value(value) >= 0) {
        *ret_number = (uint64_t)json_integer_value(value);
        return ERR_OK;
    }
    return json_is_string(value) && text_parse_u64(web_json_text(value), ret_number) == ERR_OK
               ? ERR_OK
               : err_note_set(&txn->ops.note, ERR_BAD_INPUT,
                              "%s must be a number from 0 to 2^64 - 1", name);
}

/* ---- decoding one operation (ERR_REFUSED fails only that operation) -------------------------- */

static enum err add_key_op(struct consul_txn *txn, const json_t *object, struct txn_op *op)
{
    struct consul_ops *ops = &txn->ops;
    struct bytes value = {NULL, 0};
    const struct web_field fields[] = {{"key", WEB_STRING, &op->key},
                                       {"value", WEB_STRING, &value},
                                       {"session", WEB_STRING, &op->session}};
    TRY(web_json_fields(object, fields, COUNT_OF(fields), &ops->note));
    TRY(decode_u64(txn, object, "flags", &op->flags));
    TRY(decode_u64(txn, object, "index", &op->index));
    if (text_base64_decode(value, &ops->value) != ERR_OK) {
        return err_note_set(&ops->note, ERR_BAD_INPUT, "illegal base64 data in a Value");
    }
    op->value = buf_bytes(&ops->value);
    buf_clear(&ops->value); /* the bytes stay valid until the next operation */
    if (op->key.len > KV_KEY_MAX) {
        return err_note_set(&ops->note, ERR_TOO_LARGE, "the key exceeds %d bytes", KV_KEY_MAX);
    }
    if (op->value.len > KV_VALUE_MAX) {
        return err_note_set(&ops->note, ERR_TOO_LARGE,
                            "Value for key \"%.*s\" is too large (%zu > %d bytes)",
                            BYTES_PRINT(text_truncate(op->key, 160)), op->value.len, KV_VALUE_MAX);
    }
    if (op->key.len == 0 && op->verb != TXN_GET_TREE && op->verb != TXN_DELETE_TREE) {
        return err_note_set(&ops->note, ERR_REFUSED, "Must provide key");
    }
    if (op->session.len > KV_SESSION_MAX) {
        return err_note_set(&ops->note, ERR_REFUSED, "invalid session");
    }
    const enum err use = op->verb == TXN_LOCK || op->verb == TXN_UNLOCK
                             ? consul_session_check_use(ops->ask, op->session)
                             : ERR_OK;
    if (use == ERR_DENIED) {
        return err_note_set(&ops->note, ERR_REFUSED, CONSUL_FOREIGN_SESSION);
    }
    txn->lacks_session |= use == ERR_INCOMPLETE;
    TRY(err_ignore(use, ERR_INCOMPLETE));
    return txn_op_add(op, &ops->body);
}

static enum err add_node_op(struct consul_txn *txn, const json_t *object, struct txn_op *op)
{
    struct external_node_node node;
    TRY(consul_ops_decode_node(&txn->ops, object, "meta", &node));
    op->node = node.name;
    op->key = node.id;
    return txn_op_is_set_cas_or_ensure(op) ? consul_ops_set_node(&txn->ops, *op, &node)
                                           : txn_op_add(op, &txn->ops.body);
}

static enum err validate_op_names(struct consul_ops *ops, const struct txn_op *op)
{
    if (op->node.len == 0) {
        return err_note_set(&ops->note, ERR_REFUSED, "Must provide node");
    }
    if (op->node.len > EXTERNAL_NODE_NAME_MAX) {
        return err_note_set(&ops->note, ERR_TOO_LARGE, "a node's name has at most %d bytes",
                            EXTERNAL_NODE_NAME_MAX);
    }
    const char *fault = op->what == TXN_SERVICE
                            ? registry_id_length_fault(op->key.len, ops->level)
                            : registry_check_id_length_fault(op->key.len, ops->level);
    return fault != NULL ? err_note_set(&ops->note, ERR_TOO_LARGE, "%s", fault) : ERR_OK;
}

static enum err add_service_op(struct consul_txn *txn, json_t *object, struct txn_op *op)
{
    struct consul_ops *ops = &txn->ops;
    struct consul_registration registration = {.check_count = 0};
    struct bytes name = {NULL, 0};
    const struct web_field fields[] = {{"id", WEB_STRING, &op->key},
                                       {"service", WEB_STRING, &name}};
    enum err err = web_json_fields(object, fields, COUNT_OF(fields), &ops->note);
    op->key = op->key.len > 0 ? op->key : name;
    if (err == ERR_OK) {
        err = validate_op_names(ops, op);
    }
    TRY(err);
    if (!txn_op_is_set_cas_or_ensure(op)) {
        return txn_op_add(op, &ops->body);
    }
    err = consul_ops_decode_service(ops, object, &registration);
    if (err == ERR_OK && registration.check_count > 0) {
        return err_note_set(
            &ops->note, ERR_REFUSED,
            "a service operation cannot include checks: use a separate Check operation");
    }
    TRY(err);
    return consul_ops_set_service(ops, *op, &registration);
}

static enum err add_check_op(struct consul_txn *txn, const json_t *object, struct txn_op *op)
{
    struct registry_check check;
    enum err err = consul_ops_decode_check(&txn->ops, object, &check, &op->node);
    op->key = err == ERR_OK ? check.id : op->key;
    TRY(err);
    TRY(validate_op_names(&txn->ops, op));
    return txn_op_is_set_cas_or_ensure(op) ? consul_ops_set_check(&txn->ops, *op, &check)
                                           : txn_op_add(op, &txn->ops.body);
}

/* Decodes one operation and adds it to the transaction. `object` contains the verb and, except for
 * KV operations, a nested object named after the kind ("node", "service" or "check"). */
static enum err add_op(struct consul_txn *txn, const json_t *object, struct txn_op *op)
{
    static const char *const inner_names[] = {"", "", "node", "service", "check"};
    struct err_note *note = &txn->ops.note;
    struct bytes verb = {NULL, 0};
    json_t *inner = NULL;
    const struct web_field fields[] = {{"verb", WEB_STRING, &verb},
                                       {inner_names[op->what], WEB_OBJECT, &inner},
                                       {"node", WEB_STRING, &op->node}};
    size_t count = op->what == TXN_KEY ? 1 : op->what == TXN_SERVICE ? 3 : 2;
    TRY(web_json_fields(object, fields, count, note));
    TRY(consul_check_body_scope(object, note));
    TRY(consul_check_body_scope(inner, note));
    for (size_t i = 0; i < (op->what == TXN_KEY ? TXN_DELETE_TREE : TXN_DELETE_CAS); i++) {
        op->verb = bytes_eq_str(verb, verb_names[i]) ? (enum txn_verb)(i + 1) : op->verb;
    }
    if (op->verb == 0) {
        return err_note_set(note, ERR_REFUSED, "unknown %s verb \"%.*s\"", what_names[op->what],
                            BYTES_PRINT(verb));
    }
    txn->writes = txn->writes || !txn_op_is_read(op);
    txn->writes_registry = txn->writes_registry || (op->what != TXN_KEY && !txn_op_is_read(op));
    txn->adds_data = txn->adds_data || txn_op_is_set_cas_or_ensure(op) || op->verb == TXN_LOCK;
    if (op->what == TXN_KEY) {
        TRY(add_key_op(txn, object, op));
    } else if (inner == NULL) {
        return err_note_set(note, ERR_REFUSED, "Must provide %s", inner_names[op->what]);
    } else {
        TRY(decode_u64(txn, inner, "modifyindex", &op->index));
        TRY(op->what == TXN_NODE      ? add_node_op(txn, inner, op)
            : op->what == TXN_SERVICE ? add_service_op(txn, inner, op)
                                      : add_check_op(txn, inner, op));
    }
    if (bytes_has_prefix(verb, BYTES_LITERAL("delete"))) {
        web_audit_deletion(txn->ops.ask, op->key.len > 0 ? op->key : op->node);
    }
    return ERR_OK;
}

/* ---- checking whether an operation may run --------------------------------------------------- */

/* Returns whether the caller may perform `op`. Get operations are always allowed, because results
 * that the caller may not read are omitted from the response. */
static bool is_op_permitted(const struct consul_ops *ops, struct table_txn *catalog,
                            const struct txn_op *op)
{
    struct consul_need need;
    if (op->verb == TXN_GET || op->verb == TXN_GET_OR_EMPTY || op->verb == TXN_GET_TREE) {
        return true;
    }
    if (op->what != TXN_KEY) {
        return consul_ops_may(ops, catalog, op, &need);
    }
    if (op->verb == TXN_CHECK_INDEX || op->verb == TXN_CHECK_SESSION) {
        return web_may(ops->ask, ACCESS_KEY, ACCESS_READ, op->key);
    }
    const bool tree = op->verb == TXN_DELETE_TREE;
    const struct web_change change = {
        .kind = tree ? WEB_CHANGE_KEYS_BELOW : WEB_CHANGE_KEY, .name = op->key, .value = op->value};
    return (tree ? web_allows_whole_prefix(ops->ask, ACCESS_KEY, ACCESS_WRITE, op->key)
                 : web_may(ops->ask, ACCESS_KEY, ACCESS_WRITE, op->key)) &&
           web_check_instance_acls(ops->ask, &change, NULL) == ERR_OK;
}

/* Rejects an operation on an instance in the AP store with ERR_REFUSED, because a command in the
 * Raft log would treat that instance as missing. Returns ERR_NOT_FOUND if the member, instance or
 * check does not exist. */
static enum err reject_ap_instance(struct consul_ops *ops, struct table_txn *catalog,
                                   const struct txn_op *op)
{
    struct member member;
    struct registry_subject subject = {.instance_id = op->key};
    struct registry_instance instance;
    struct registry_check check;
    struct catalog_where where;
    TRY(member_find(catalog, op->node, &member));
    if (op->what == TXN_CHECK && txn_op_is_set_cas_or_ensure(op)) {
        TRY(registry_subject_of(REGISTRY_CMD_CHECK_REGISTER, op->value, &subject));
    } else if (op->what == TXN_CHECK) {
        TRY(registry_check_get(catalog, member.node, op->key, &check));
        subject.instance_id = check.instance_id;
    }
    TRY(registry_instance_on(catalog, member.node, subject.instance_id, &instance));
    TRY(catalog_where_get(catalog, member.node, subject.instance_id, &where));
    return where.source != CATALOG_STRONG || where.in_both
               ? err_note_set(&ops->note, ERR_REFUSED, TXN_AP_FORMAT, BYTES_PRINT(instance.service))
               : ERR_OK;
}

/* Checks whether the operation that starts at `offset` of the transaction body may run. */
static enum err authorize_op(struct consul_ops *ops, struct table_txn *catalog, size_t offset)
{
    struct reader r = reader_of(bytes_from(buf_bytes(&ops->body), offset));
    struct txn_op op;
    bool is_whole = txn_op_next(&r, &op);
    CHECK(is_whole);
    if (!is_op_permitted(ops, catalog, &op)) {
        return err_note_set(&ops->note, ERR_REFUSED, "Permission denied");
    }
    enum err err = op.what == TXN_SERVICE || op.what == TXN_CHECK
                       ? reject_ap_instance(ops, catalog, &op)
                       : ERR_OK;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Adds one item of the request's operation list. As in Consul, an item without KV, Node, Service or
 * Check is ignored. */
static enum err add_op_from_json_item(struct consul_txn *txn, struct table_txn *catalog,
                                      const json_t *item)
{
    const json_t *objects[TXN_CHECK + 1] = {NULL};
    const struct web_field fields[] = {{"kv", WEB_OBJECT, &objects[TXN_KEY]},
                                       {"node", WEB_OBJECT, &objects[TXN_NODE]},
                                       {"service", WEB_OBJECT, &objects[TXN_SERVICE]},
                                       {"check", WEB_OBJECT, &objects[TXN_CHECK]}};
    size_t offset = txn->ops.body.len;
    unsigned what = TXN_KEY;
    enum err err = web_json_fields(item, fields, COUNT_OF(fields), &txn->ops.note);
    while (what <= TXN_CHECK && objects[what] == NULL) {
        what++;
    }
    if (err != ERR_OK || what > TXN_CHECK) {
        return err;
    }
    err = add_op(txn, objects[what], &(struct txn_op){.what = (enum txn_object_kind)what});
    if (err == ERR_OK) {
        err = authorize_op(&txn->ops, catalog, offset);
    }
    if (err == ERR_REFUSED) {
        err = txn_error_add(txn->count, bytes_of_str(txn->ops.note.text), &txn->errors);
        txn->ops.note.text[0] = '\0';
    }
    txn->count++;
    return err;
}

enum err consul_txn_decode(struct consul_txn *txn, struct table_txn *catalog)
{
    struct consul_ops *ops = &txn->ops;
    json_t *root = NULL;
    enum err err = quote_long_numbers(ops->ask->http->body, &ops->value);
    if (err == ERR_OK) {
        err = web_json_parse(buf_bytes(&ops->value), &root, &ops->note);
    }
    buf_clear(&ops->value);
    if (err == ERR_OK && !json_is_array(root) && !json_is_null(root)) {
        err = err_note_set(&ops->note, ERR_BAD_INPUT, "expected a list of operations");
    }
    if (json_array_size(root) > TXN_OPS_MAX) {
        err = err_note_set(&ops->note, ERR_TOO_LARGE,
                           "Transaction contains too many operations (%zu > %d)",
                           json_array_size(root), TXN_OPS_MAX);
    }
    for (size_t i = 0; err == ERR_OK && i < json_array_size(root); i++) {
        err = add_op_from_json_item(txn, catalog, json_array_get(root, i));
    }
    json_decref(root);
    return err == ERR_BAD_INPUT ? err_note_wrap(&ops->note, err, "Failed to parse body") : err;
}
