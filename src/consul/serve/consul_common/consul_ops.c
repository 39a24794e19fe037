/* Decodes, encodes and authorizes the operations on nodes, services and checks of the Consul
 * frontend.
 *
 * Source: Consul's HTTP API, "Catalog" and "Transactions". */
#include "consul_common/consul_ops.h"

#include "access/access_table.h"
#include "level/level.h"
#include "machine/machine.h"
#include "registry/registry_node_command.h"

enum {
    ANY_NODE = 1 /* placeholder in command bodies until the node is known */
};

void consul_ops_init(struct consul_ops *ops, const struct web_ask *request)
{
    consul_ops_init_standalone(ops, request->http->arena, consul_level(request));
    ops->ask = request;
}

void consul_ops_init_standalone(struct consul_ops *ops, struct arena *arena, uint32_t level)
{
    *ops = (struct consul_ops){.arena = arena, .level = level};
    buf_init(&ops->body, MACHINE_COMMAND_MAX / 2);
    buf_init(&ops->value, MACHINE_COMMAND_MAX / 2);
    CHECK_OK(txn_encode_header(&ops->body));
}

void consul_ops_done(struct consul_ops *ops)
{
    buf_done(&ops->body);
    buf_done(&ops->value);
}

void consul_ops_refuse(const struct consul_ops *ops, enum err err)
{
    web_refuse(ops->ask->frontend, ops->ask->http, err == ERR_FULL ? ERR_TOO_LARGE : err,
               ops->note.text[0] == '\0' ? NULL : "%s", ops->note.text);
}

/* ---- decoding -------------------------------------------------------------------------------- */

enum err consul_ops_decode_node(struct consul_ops *ops, const json_t *object,
                                const char *meta_field, struct external_node_node *ret_node)
{
    struct arena *arena = ops->arena;
    struct access_id id;
    const json_t *tagged = NULL;
    const json_t *meta = NULL;
    const char *reason = NULL;
    const struct web_field fields[] = {
        {"node", WEB_STRING, &ret_node->name},
        {"id", WEB_STRING, &ret_node->id},
        {"address", WEB_STRING, &ret_node->address},
        {"taggedaddresses", WEB_OBJECT, &tagged},
        {meta_field, WEB_OBJECT, &meta},
    };
    *ret_node = (struct external_node_node){.node = 0};
    TRY(web_json_fields(object, fields, COUNT_OF(fields), &ops->note));
    TRY(consul_check_body_scope(object, &ops->note));
    if (ret_node->name.len == 0) {
        return err_note_set(&ops->note, ERR_REFUSED, "Must provide node");
    }
    if (ret_node->id.len > 0 && !access_id_parse(ret_node->id, &id)) {
        return err_note_set(&ops->note, ERR_REFUSED, "Bad node ID: uuid %s",
                            ret_node->id.len != EXTERNAL_NODE_ID_MAX ? "string is wrong length"
                                                                     : "is improperly formatted");
    }
    TRY(consul_decode_pairs(tagged, "TaggedAddresses", arena, &ret_node->tagged, &ops->note));
    TRY(consul_decode_pairs(meta, "Meta", arena, &ret_node->meta, &ops->note));
    enum err err = external_node_validate(ret_node, &reason);
    if (err != ERR_OK) {
        return err_note_set(&ops->note, err, "%s", reason);
    }
    return ERR_OK;
}

/* Serializes the service definition alone, so that a status change of one of its checks does not
 * count as a change of the service. */
static enum err serialize_service(struct consul_ops *ops, json_t *object,
                                  struct bytes *ret_document)
{
    const size_t flags = JSON_COMPACT | JSON_SORT_KEYS;
    (void)json_object_del(object, "CreateIndex");
    (void)json_object_del(object, "ModifyIndex");
    size_t len = json_dumpb(object, NULL, 0, flags);
    char *text = arena_alloc(ops->arena, len);
    if (text == NULL) {
        return ERR_FULL;
    }
    *ret_document = bytes_of(text, json_dumpb(object, text, len, flags));
    return ERR_OK;
}

enum err consul_ops_decode_service(struct consul_ops *ops, json_t *object,
                                   struct consul_registration *ret_registration)
{
    const json_t *passing = json_object_get(json_object_get(object, "Weights"), "Passing");
    struct registry_instance *instance = &ret_registration->instance;
    if (json_is_integer(passing) && json_integer_value(passing) == 0) {
        /* Consul's Go client sends zero weights to mean "unset" */
        (void)json_object_del(object, "Weights");
    }
    *ret_registration = (struct consul_registration){.arena = ops->arena, .level = ops->level};
    enum err err = consul_decode_service(object, ret_registration, &ops->note);
    if (err == ERR_BAD_INPUT && instance->service.len == 0 && instance->id.len > 0) {
        return err_note_set(&ops->note, ERR_REFUSED, "Must provide service name with ID");
    }
    TRY(err);
    return serialize_service(ops, object, &instance->document);
}

enum err consul_ops_decode_check(struct consul_ops *ops, const json_t *object,
                                 struct registry_check *ret_check, struct bytes *ret_node)
{
    struct arena *arena = ops->arena;
    struct registry_check defined = {.node = 0};
    uint32_t level = ops->level;
    const json_t *definition = NULL;
    const char *reason = NULL;
    const struct web_field fields[] = {{"node", WEB_STRING, ret_node},
                                       {"definition", WEB_OBJECT, &definition}};
    TRY(consul_decode_check(object, false, arena, ret_check, &ops->note));
    TRY(web_json_fields(object, fields, COUNT_OF(fields), &ops->note));
    if (definition != NULL && level > LEVEL_FIRST) {
        TRY(consul_decode_check(definition, false, arena, &defined, &ops->note));
    }
    ret_check->def = defined.def; /* stored for external monitors that run the check */
    ret_check->id = ret_check->id.len == 0 ? ret_check->name : ret_check->id;
    if (ret_check->id.len == 0) {
        return err_note_set(&ops->note, ERR_REFUSED, "a check needs a CheckID or a Name");
    }
    enum err err = registry_check_check(ret_check, level, &reason);
    if (err != ERR_OK) {
        return err_note_set(&ops->note, err, "%s", reason);
    }
    return ERR_OK;
}

/* ---- adding ---------------------------------------------------------------------------------- */

/* Adds a set operation whose value is in `ops->value`. `err` is the result of encoding that
 * value. */
static enum err add_set_op(struct consul_ops *ops, enum err err, struct txn_op *op)
{
    op->value = buf_bytes(&ops->value);
    if (err == ERR_OK) {
        err = txn_op_add(op, &ops->body);
    }
    buf_clear(&ops->value);
    return err;
}

enum err consul_ops_set_node(struct consul_ops *ops, struct txn_op op,
                             const struct external_node_node *node)
{
    op.what = TXN_NODE;
    op.key = node->id;
    return add_set_op(ops, external_node_encode(node, &ops->value), &op);
}

enum err consul_ops_set_service(struct consul_ops *ops, struct txn_op op,
                                struct consul_registration *registration)
{
    const struct registry_register reg = {
        .level = registration->level,
        .instance = &registration->instance,
        .checks = registration->checks,
        .check_count = registration->check_count,
        .one_machine = ops->ask != NULL && consul_is_one_machine(ops->ask),
    };
    registration->instance.node = ANY_NODE;
    op.what = TXN_SERVICE;
    op.key = registration->instance.id;
    return add_set_op(ops, registry_register_encode(&reg, &ops->value), &op);
}

/* Uses the second version of the command if the feature level allows, because only that version
 * updates the status of an existing check. */
enum err consul_ops_set_check(struct consul_ops *ops, struct txn_op op,
                              struct registry_check *check)
{
    struct buf plain;
    bool is_first = ops->level == LEVEL_FIRST;
    buf_init(&plain, ops->value.max);
    check->node = ANY_NODE;
    enum err err = registry_check_register_encode(check, is_first ? &ops->value : &plain);
    if (err == ERR_OK && !is_first) {
        err = registry_aim_encode(REGISTRY_CMD_CHECK_REGISTER, buf_bytes(&plain), ANY_NODE,
                                  &ops->value);
    }
    buf_done(&plain);
    op.what = TXN_CHECK;
    op.key = check->id;
    return add_set_op(ops, err, &op);
}

/* ---- authorization --------------------------------------------------------------------------- */

/* The state of the permission check for one operation. The functions below return ERR_DENIED if the
 * caller lacks the permission in `need`. */
struct permission_check {
    const struct consul_ops *ops;
    struct table_txn *catalog;
    const struct txn_op *op;
    uint32_t node; /* 0 if the node does not exist */
    struct consul_need need;
};

static enum err require_write_permission(struct permission_check *auth,
                                         enum access_resource resource, struct bytes name)
{
    auth->need = (struct consul_need){resource, name};
    return web_may(auth->ops->ask, resource, ACCESS_WRITE, name) ? ERR_OK : ERR_DENIED;
}

/* Requires write permission on the service of the instance `id` on the node. Returns ERR_NOT_FOUND
 * if there is no such instance. */
static enum err require_instance_write(struct permission_check *auth, struct bytes id)
{
    struct registry_instance instance;
    TRY(registry_instance_on(auth->catalog, auth->node, id, &instance));
    return require_write_permission(auth, ACCESS_SERVICE, instance.service);
}

/* Requires write permission on the service or node that owns the check `id`. Returns ERR_NOT_FOUND
 * if there is no such check. */
static enum err require_check_write(struct permission_check *auth, struct bytes id)
{
    struct registry_check check;
    TRY(registry_check_get(auth->catalog, auth->node, id, &check));
    return check.instance_id.len > 0 ? require_write_permission(auth, ACCESS_SERVICE, check.service)
                                     : require_write_permission(auth, ACCESS_NODE, auth->op->node);
}

static enum err authorize_replaced_check(void *context, struct bytes id)
{
    enum err err = require_check_write(context, id);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* True if the same transaction also sets this instance. That operation has its own permission
 * check. */
static bool is_instance_set_in_txn(const struct permission_check *auth, struct bytes instance_id)
{
    struct reader r;
    struct txn_op op;
    bool found = false;
    enum err err = txn_open(buf_bytes(&auth->ops->body), &r);
    while (err == ERR_OK && !found && txn_op_next(&r, &op)) {
        found = op.what == TXN_SERVICE && txn_op_is_set_cas_or_ensure(&op) &&
                bytes_eq(op.key, instance_id) && bytes_eq_nocase(op.node, auth->op->node);
    }
    return found;
}

static enum err authorize_set_op(struct permission_check *auth)
{
    const struct txn_op *op = auth->op;
    struct registry_subject subject;
    bool of_service = op->what == TXN_SERVICE;
    uint16_t kind = of_service ? REGISTRY_CMD_SERVICE_REGISTER : REGISTRY_CMD_CHECK_REGISTER;
    enum err err = registry_subject_of(kind, op->value, &subject);
    if (err == ERR_OK && of_service) {
        err = require_write_permission(auth, ACCESS_SERVICE, subject.service);
    }
    if (err == ERR_OK) {
        err = require_instance_write(auth, subject.instance_id);
    }
    if (err == ERR_NOT_FOUND) {
        err = of_service || is_instance_set_in_txn(auth, subject.instance_id)
                  ? ERR_OK
                  : require_write_permission(auth, ACCESS_NODE, op->node);
    }
    TRY(err);
    return registry_each_command_check_id(kind, op->value, authorize_replaced_check, auth);
}

/* Requires write permission on the operation's node. A node found by ID may be renamed, so
 * permission on its current name is required too. */
static enum err require_node_write(struct permission_check *auth)
{
    struct member member;
    uint32_t node = 0;
    enum err err = require_write_permission(auth, ACCESS_NODE, auth->op->node);
    if (err == ERR_OK) {
        err = external_node_number_by_id(auth->catalog, auth->op->key, &node);
    }
    if (err == ERR_OK) {
        err = external_node_or_member_get(auth->catalog, node, &member);
    }
    if (err == ERR_OK) {
        err = require_write_permission(auth, ACCESS_NODE, member.name);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

bool consul_ops_may(const struct consul_ops *ops, struct table_txn *catalog,
                    const struct txn_op *op, struct consul_need *ret_need)
{
    struct permission_check auth = {ops, catalog, op, .need = {ACCESS_NODE, op->node}};
    struct member member;
    if (!web_asks(ops->ask) && web_calling_service(ops->ask->http) == NULL) {
        return true;
    }
    enum err err = external_node_any_find(catalog, op->node, &member);
    auth.node = err == ERR_OK ? member.node : 0;
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        *ret_need = auth.need;
        return false;
    }
    if (op->what == TXN_NODE) {
        err = op->verb == TXN_ENSURE && auth.node != 0 ? ERR_OK : require_node_write(&auth);
    } else if (txn_op_is_set_cas_or_ensure(op)) {
        err = authorize_set_op(&auth);
    } else {
        err = op->what == TXN_SERVICE ? require_instance_write(&auth, op->key)
                                      : require_check_write(&auth, op->key);
        /* A caller that may remove the node may also remove the node's services and checks. */
        err =
            err == ERR_OK || web_may(ops->ask, ACCESS_NODE, ACCESS_WRITE, op->node) ? ERR_OK : err;
    }
    *ret_need = auth.need;
    return err == ERR_OK;
}
