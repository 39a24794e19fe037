/* The Consul door: writes of /v1/catalog.
 *
 * A request becomes operations (consul_ops.h). Of an outside node they are one transaction. A
 * member's services may be AP, and its cluster of the first level: each operation is a command of
 * its own there, after all have been looked at. What the request says of the member itself is left
 * out, as Consul's agent would undo it.
 *
 * Source: Consul's HTTP API, "Catalog". */
#include "consul_catalog/consul_catalog.h"
#include "consul_common/consul_ops.h"
#include "level/level.h"
#include "registry/registry_node_command.h"

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

/* Made by web_op_new. */
struct catalog_op {
    struct web_read read; /* first: it begins with the operation */
    struct web_ask ask;
    struct web_registration registration;
    bool deregisters;
    uint32_t member;    /* 0: the node is none */
    struct bytes body;  /* of the transaction, in the arena */
    struct reader left; /* of it: what a member's commands have not done yet */
};

/* ---- doing ----------------------------------------------------------------------------------- */

static void answer_true(const struct catalog_op *op)
{
    web_answer_text(&op->ask, 200, "application/json", "true");
}

static void on_catalog_txn(struct web_write *write, const struct node_result *result)
{
    struct catalog_op *op = CONTAINER_OF(write, struct catalog_op, registration.write);
    struct reader reply = reader_of(result->reply);
    struct txn_item error;
    if (result->verdict.value == TXN_UNFINISHED) {
        web_write_start(write, ERR_OK, TXN_CMD_RUN, op->body);
    } else if (result->verdict.value == TXN_FAILED && txn_item_next(&reply, &error)) {
        web_refuse(op->ask.frontend, op->ask.http, ERR_REFUSED, "%.*s", BYTES_PRINT(error.text));
    } else {
        answer_true(op);
    }
}

static void go_on_at_member(struct web_write *write, const struct node_result *result)
{
    (void)result;
    struct catalog_op *op = CONTAINER_OF(write, struct catalog_op, registration.write);
    struct txn_op next;
    struct buf body;
    struct buf aimed;
    uint16_t kind = 0;
    if (!txn_op_next(&op->left, &next)) {
        answer_true(op);
        return;
    }
    buf_init(&body, op->body.len + REGISTRY_CHECK_ID_MAX);
    enum err err = txn_op_command(&next, op->member, &body, &kind);
    /* What has gone since it was looked at would be taken for another node's of the same ID. */
    bool aims = err == ERR_OK && op->deregisters && consul_level(&op->ask) > LEVEL_FIRST;
    buf_init(&aimed, body.max);
    err = aims ? registry_aim_encode(kind, buf_bytes(&body), op->member, &aimed) : err;
    web_registration_start(&op->registration, err, kind, buf_bytes(aims ? &aimed : &body));
    buf_done(&aimed);
    buf_done(&body);
}

/* In Consul's catalog, what is not there is as good as removed. */
static void on_removal_refused(struct web_write *write, const struct node_result *result)
{
    if (result->verdict.err == ERR_NOT_FOUND) {
        go_on_at_member(write, result);
    } else {
        web_refuse(write->op.frontend, write->op.request, result->verdict.err, "%s",
                   result->verdict.reason);
    }
}

/* True: the caller may not do all of it, and was refused. */
static bool refuse_catalog_caller(const struct consul_ops *ops, struct table_txn *catalog)
{
    struct reader r;
    struct txn_op op;
    struct consul_need need;
    enum err err = txn_open(buf_bytes(&ops->body), &r);
    CHECK(err == ERR_OK);
    while (txn_op_next(&r, &op)) {
        if (consul_ops_may(ops, catalog, &op, &need)) {
            continue;
        }
        if (!web_refuse_access(ops->ask, need.resource, ACCESS_WRITE, need.name)) {
            web_refuse(ops->ask->frontend, ops->ask->http, ERR_DENIED, NULL);
        }
        return true;
    }
    return false;
}

static void start_ops(struct catalog_op *op, const struct consul_ops *ops)
{
    op->body = bytes_of(arena_dup(op->ask.http->arena, buf_bytes(&ops->body)), ops->body.len);
    op->registration.write.op =
        (struct web_op){.frontend = op->ask.frontend, .request = op->ask.http};
    if (op->body.data == NULL || txn_open(op->body, &op->left) != ERR_OK) {
        web_refuse(op->ask.frontend, op->ask.http, ERR_TOO_LARGE, NULL);
    } else if (op->member != 0 || reader_left(&op->left) == 0) {
        op->registration.write.done = go_on_at_member;
        op->registration.write.refused = op->deregisters ? on_removal_refused : NULL;
        go_on_at_member(&op->registration.write, NULL);
    } else if (op->deregisters || !web_refuse_data(&op->ask)) {
        op->registration.write.done = on_catalog_txn;
        web_write_start(&op->registration.write, ERR_OK, TXN_CMD_RUN, op->body);
    }
}

/* ---- a body as operations -------------------------------------------------------------------- */

/* What a request is about. */
struct entity {
    struct consul_ops ops;
    struct table_txn *catalog;
    struct external_node_node node; /* as the request has it */
    struct member known;            /* as the catalog has it; node 0: not at all */
    bool has_service;
    struct consul_registration registration;
};

static bool is_of_member(const struct entity *e)
{
    return e->known.node != 0 && !registry_is_outside(e->known.node);
}

static enum err add_entity_node(struct entity *e, bool skips_update)
{
    struct external_node_node known;
    if (is_of_member(e)) {
        return ERR_OK;
    }
    if (!skips_update && e->node.address.len == 0) {
        return err_note_set(&e->ops.note, ERR_REFUSED,
                            "Must provide address if SkipNodeUpdate is not set");
    }
    /* Who leaves the node as it is needs no permission for it. */
    bool stays = skips_update || (external_node_of_member(&e->known, &known) &&
                                  external_node_same(&known, &e->node));
    const struct txn_op op = {.verb = stays ? TXN_ENSURE : TXN_SET, .node = e->node.name};
    return consul_ops_set_node(&e->ops, op, &e->node);
}

static enum err decode_entity_check(struct entity *e, const json_t *object,
                                    struct registry_check *ret_check)
{
    struct registry_instance instance;
    struct bytes name = {NULL, 0};
    enum err err = consul_ops_decode_check(&e->ops, object, ret_check, &name);
    if (err == ERR_OK && name.len > 0 && !bytes_eq_nocase(name, e->node.name)) {
        return err_note_set(&e->ops.note, ERR_REFUSED,
                            "check node \"%.*s\" does not match node \"%.*s\"", BYTES_PRINT(name),
                            BYTES_PRINT(e->node.name));
    }
    struct bytes id = ret_check->instance_id;
    if (err != ERR_OK || id.len == 0 ||
        (e->has_service && bytes_eq(id, e->registration.instance.id))) {
        return err;
    }
    err = registry_instance_on(e->catalog, e->known.node, id, &instance);
    return err != ERR_NOT_FOUND
               ? err
               : err_note_set(&e->ops.note, ERR_REFUSED,
                              "failed inserting check: Missing service registration on node "
                              "\"%.*s\"",
                              BYTES_PRINT(e->node.name));
}

/* The service comes last, with its own checks: it is never seen without one that fails it. Checks
 * are `one`, if there is one, and those of the list. */
static enum err add_entity_checks(struct entity *e, const json_t *one, const json_t *list)
{
    struct consul_registration *reg = &e->registration;
    const struct txn_op op = {.verb = TXN_SET, .node = e->node.name};
    size_t count = json_array_size(list) + (one != NULL ? 1 : 0);
    size_t most = consul_level(e->ops.ask) > 1 ? REGISTRY_CHECKS_MAX : REGISTRY_CHECKS_FIRST;
    if (reg->check_count + count > most) {
        return err_note_set(&e->ops.note, ERR_TOO_LARGE,
                            "a registration can have at most %zu checks", most);
    }
    struct registry_check *own =
        arena_alloc(e->ops.ask->http->arena, (reg->check_count + count + 1) * sizeof(*own));
    enum err err = own != NULL ? ERR_OK : ERR_FULL;
    for (uint32_t i = 0; err == ERR_OK && i < reg->check_count; i++) {
        if (!is_of_member(e)) {
            return err_note_set(&e->ops.note, ERR_BAD_INPUT,
                                "Flotilla does not run checks for external nodes: put them next to "
                                "Service in the request, with a Status");
        }
        if (reg->checks[i].type == REGISTRY_CHECK_SCRIPT) {
            return err_note_set(
                &e->ops.note, ERR_REFUSED,
                "Script checks must be registered through /v1/agent on the node that runs them");
        }
        own[i] = reg->checks[i];
    }
    reg->checks = own;
    for (size_t i = 0; err == ERR_OK && i < count; i++) {
        struct registry_check *check = &own[reg->check_count];
        err = decode_entity_check(e, i < json_array_size(list) ? json_array_get(list, i) : one,
                                  check);
        if (err == ERR_OK && e->has_service && bytes_eq(check->instance_id, reg->instance.id)) {
            reg->check_count++;
        } else if (err == ERR_OK) {
            err = consul_ops_set_check(&e->ops, op, check);
        }
    }
    return err == ERR_OK && e->has_service ? consul_ops_set_service(&e->ops, op, reg) : err;
}

static enum err add_registration(struct entity *e, const json_t *root)
{
    json_t *service = NULL;
    const json_t *check = NULL;
    const json_t *checks = NULL;
    bool skips_update = false;
    const struct web_field fields[] = {
        {"service", WEB_OBJECT, &service},
        {"check", WEB_OBJECT, &check},
        {"checks", WEB_ARRAY, &checks},
        {"skipnodeupdate", WEB_BOOL, &skips_update},
    };
    enum err err = web_json_fields(root, fields, COUNT_OF(fields), &e->ops.note);
    err = err == ERR_OK ? add_entity_node(e, skips_update) : err;
    e->has_service = service != NULL;
    if (err == ERR_OK && e->has_service) {
        err = consul_ops_decode_service(&e->ops, service, &e->registration);
    }
    return err == ERR_OK ? add_entity_checks(e, check, checks) : err;
}

/* Nothing for what is not on this very node: elsewhere the same ID is something else. */
static enum err add_removal_of(struct entity *e, const json_t *root)
{
    struct registry_instance instance;
    struct registry_check check;
    struct txn_op op = {.what = TXN_SERVICE, .verb = TXN_DELETE, .node = e->node.name};
    struct bytes check_id = {NULL, 0};
    const struct web_field fields[] = {{"serviceid", WEB_STRING, &op.key},
                                       {"checkid", WEB_STRING, &check_id}};
    enum err err = web_json_fields(root, fields, COUNT_OF(fields), &e->ops.note);
    if (err != ERR_OK || e->known.node == 0) {
        return err;
    }
    if (op.key.len > 0) {
        err = registry_instance_on(e->catalog, e->known.node, op.key, &instance);
    } else if (check_id.len > 0) {
        op = (struct txn_op){TXN_CHECK, TXN_DELETE, e->node.name, .key = check_id};
        err = registry_check_get(e->catalog, e->known.node, check_id, &check);
    } else if (is_of_member(e)) {
        return err_note_set(&e->ops.note, ERR_UNSUPPORTED,
                            "ServiceID or CheckID is required: cluster members cannot be removed "
                            "through the catalog");
    } else {
        op = (struct txn_op){TXN_NODE, TXN_DRAIN, .node = e->node.name};
    }
    return err == ERR_OK ? txn_op_add(&op, &e->ops.body) : err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err decode_entity(struct entity *e, const json_t *root, bool deregisters)
{
    struct bytes datacenter = {NULL, 0};
    const struct web_field field = {"datacenter", WEB_STRING, &datacenter};
    enum err err = web_json_fields(root, &field, 1, &e->ops.note);
    if (err == ERR_OK && datacenter.len > 0 &&
        !bytes_eq_nocase(datacenter, bytes_of_str(consul_cfg(e->ops.ask)->datacenter))) {
        return err_note_set(&e->ops.note, ERR_REFUSED, "No path to datacenter");
    }
    err = err == ERR_OK ? consul_ops_decode_node(&e->ops, root, "nodemeta", &e->node) : err;
    if (err != ERR_OK) {
        return err;
    }
    err = external_node_any_find(e->catalog, e->node.name, &e->known);
    if (err == ERR_NOT_FOUND) {
        e->known = (struct member){.node = 0};
    } else if (err != ERR_OK) {
        return err;
    }
    return deregisters ? add_removal_of(e, root) : add_registration(e, root);
}

static void on_catalog_seen(struct web_read *read, const struct node_snapshot *snapshot,
                            uint64_t index)
{
    (void)index;
    struct catalog_op *op = CONTAINER_OF(read, struct catalog_op, read);
    struct entity e = {.catalog = snapshot->txn};
    json_t *root = NULL;
    consul_ops_init(&e.ops, &op->ask);
    enum err err = web_json_parse(op->ask.http->body, &root, &e.ops.note);
    err = err == ERR_OK ? decode_entity(&e, root, op->deregisters) : err;
    if (err == ERR_OK && read->consistency == NODE_STALE && !is_of_member(&e)) {
        err = ERR_NO_LEADER; /* and what this node knows of it may be old */
    }
    if (err != ERR_OK) {
        consul_ops_refuse(&e.ops, err);
    } else if (!refuse_catalog_caller(&e.ops, e.catalog)) {
        op->member = is_of_member(&e) ? e.known.node : 0;
        start_ops(op, &e.ops);
    }
    json_decref(root);
    consul_ops_done(&e.ops);
}

static void start_catalog_write(const struct web_ask *ask, bool deregisters)
{
    struct catalog_op *op =
        consul_refuse_scope(ask) ? NULL : web_op_new(ask->frontend, ask->http, sizeof(*op));
    if (op == NULL) {
        return;
    }
    op->ask = *ask;
    op->deregisters = deregisters;
    op->read.group = CATALOG_GROUP;
    op->read.consistency = NODE_CONSISTENT;
    op->read.falls_back = true;
    op->read.answer = on_catalog_seen;
    web_read_start(&op->read);
}

void consul_catalog_register(const struct web_ask *ask)
{
    start_catalog_write(ask, false);
}

void consul_catalog_deregister(const struct web_ask *ask)
{
    start_catalog_write(ask, true);
}
