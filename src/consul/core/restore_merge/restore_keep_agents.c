/* Preserves the services and checks of agents across a restore (restore.h).
 *
 * Consul agents register their services and checks again after a restore. Here, the commit copies
 * their registrations into the new state, so none is ever missing. The copy uses transactions,
 * which find a node by name, because the node's number may belong to another node in the backup.
 * Anything else that the backup has on such a node is restored too. */
#include "restore_merge/restore_priv.h"

#include "external_node/external_node_departed.h"
#include "level/level.h"
#include "registry/registry_node_command.h"
#include "txn/txn.h"

enum {
    /* per node; the node must register anything beyond this again */
    PRESERVED_BYTES_MAX = 256 * 1024 * 1024
};

/* State for copying one node's services and checks. They are collected as commands first, because
 * nothing may be written while the state is being read. */
struct agent_registration_copier {
    struct member node;
    struct buf commands; /* commands: {kind u16, body blob} ... */
    struct buf body;
    struct buf value;
    struct buf plain;
};

enum err restore_next_external_node(struct table_txn *txn, uint32_t node, uint32_t *ret_node)
{
    uint8_t from[1 + sizeof(node)] = {EXTERNAL_NODE_ROW_LETTER};
    struct table_scan scan;
    put_u32_be(from + 1, node + 1);
    enum err err =
        table_scan_from(&scan, txn, TABLE_NODES, bytes_of(from, 1), bytes_of(from, sizeof(from)));
    if (err == ERR_OK) {
        *ret_node = external_node_number_of_key(scan.key);
    }
    table_scan_end(&scan);
    if (err == ERR_OK && *ret_node <= node) {
        return ERR_CORRUPT;
    }
    return err;
}

/* Appends the command in `body` to the collected commands, unless `err` says that encoding it
 * failed. */
static enum err collect_command(struct agent_registration_copier *self, enum err err, uint16_t kind,
                                struct buf *body)
{
    size_t before = self->commands.len;
    struct writer w = writer_of(&self->commands);
    write_u16(&w, kind);
    write_blob(&w, buf_bytes(body));
    self->commands.len = err == ERR_OK && w.err == ERR_OK ? self->commands.len : before;
    buf_clear(body);
    return ERR_OK;
}

/* Collects a transaction that sets `key` to self->value, unless `err` says that encoding the value
 * failed. For a check, the transaction first deletes the backup's check, because registering over
 * it would keep its old status. */
static enum err append_set_registration_txn(struct agent_registration_copier *self, enum err err,
                                            enum txn_object_kind what, struct bytes key)
{
    struct txn_op op = {.what = what, .verb = TXN_DELETE, .node = self->node.name, .key = key};
    if (err == ERR_OK) {
        err = txn_encode_header(&self->body);
    }
    if (err == ERR_OK && what == TXN_CHECK) {
        err = txn_op_add(&op, &self->body);
    }
    op.verb = TXN_SET;
    op.value = buf_bytes(&self->value);
    if (err == ERR_OK) {
        err = txn_op_add(&op, &self->body);
    }
    buf_clear(&self->value);
    return collect_command(self, err, TXN_CMD_RUN, &self->body);
}

static enum err preserve_instance(void *context, const struct registry_instance *instance,
                                  enum registry_status status)
{
    (void)status;
    struct agent_registration_copier *self = context;
    /* The command gets version 4 only if the instance was accepted at that level. */
    const struct registry_register reg = {.level = LEVEL_FOURTH, .instance = instance};
    if (instance->origin != REGISTRY_ORIGIN_CONSUL) {
        return ERR_OK;
    }
    enum err err = registry_register_encode(&reg, &self->value);
    /* A member's instance is registered directly: the member has the same number in both states,
     * and a transaction would reject a service that is AP in the restored state. */
    return registry_is_outside(instance->node)
               ? append_set_registration_txn(self, err, TXN_SERVICE, instance->id)
               : collect_command(self, err, REGISTRY_CMD_SERVICE_REGISTER, &self->value);
}

static enum err preserve_check(void *context, const struct registry_check *check)
{
    struct agent_registration_copier *self = context;
    buf_clear(&self->plain);
    enum err err = registry_check_register_encode(check, &self->plain);
    if (err == ERR_OK) {
        err = registry_aim_encode(REGISTRY_CMD_CHECK_REGISTER, buf_bytes(&self->plain), check->node,
                                  &self->value);
    }
    return append_set_registration_txn(self, err, TXN_CHECK, check->id);
}

static enum err preserve_node(struct apply *a, struct agent_registration_copier *self,
                              uint32_t node)
{
    struct external_node_node outside;
    struct apply_result verdict;
    struct apply apart = *a;
    buf_clear(&self->commands);
    enum err err = external_node_or_member_get(a->txn, node, &self->node);
    if (err == ERR_OK && external_node_of_member(&self->node, &outside)) {
        err = append_set_registration_txn(self, external_node_encode(&outside, &self->value),
                                          TXN_NODE, outside.id);
    }
    if (err == ERR_OK) {
        err = registry_node_instances(a->txn, node, preserve_instance, self);
    }
    if (err == ERR_OK) {
        err = registry_node_checks(a->txn, node, preserve_check, self);
    }
    apart.changes = NULL;
    apart.result = &verdict;
    apart.reply = &self->plain;
    table_turn(a->txn, true);
    for (struct reader r = reader_of(buf_bytes(&self->commands));
         err == ERR_OK && reader_left(&r) > 0;) {
        verdict = (struct apply_result){.err = ERR_OK};
        buf_clear(&self->plain);
        uint16_t kind = read_u16(&r);
        struct bytes body = read_blob(&r, reader_left(&r));
        err = (kind == TXN_CMD_RUN ? txn_apply : registry_apply)(&apart, kind, body);
    }
    table_turn(a->txn, false);
    return err;
}

static enum err collect_member_number(void *numbers, const struct member *member)
{
    struct writer w = writer_of(numbers);
    write_u32(&w, member->node);
    return w.err;
}

static enum err preserve_members(struct apply *a, struct agent_registration_copier *self)
{
    struct buf numbers;
    buf_init(&numbers, REGISTRY_OUTSIDE_FIRST * sizeof(uint32_t));
    enum err err = member_each(a->txn, collect_member_number, &numbers);
    for (struct reader r = reader_of(buf_bytes(&numbers)); err == ERR_OK && reader_left(&r) > 0;) {
        err = preserve_node(a, self, read_u32(&r));
    }
    buf_done(&numbers);
    return err;
}

enum err restore_preserve_agents(struct apply *a, bool members_too)
{
    struct agent_registration_copier self;
    buf_init(&self.commands, PRESERVED_BYTES_MAX);
    buf_init(&self.body, TABLE_VALUE_MAX);
    buf_init(&self.value, TABLE_VALUE_MAX);
    buf_init(&self.plain, TABLE_VALUE_MAX);
    enum err err = members_too ? preserve_members(a, &self) : ERR_OK;
    for (uint32_t node = 0; err == ERR_OK;) {
        bool is_agent = false;
        err = restore_next_external_node(a->txn, node, &node);
        if (err == ERR_OK) {
            err = external_node_is_agent(a->txn, node, &is_agent);
        }
        if (err == ERR_OK && is_agent) {
            err = preserve_node(a, &self, node);
        }
    }
    buf_done(&self.commands);
    buf_done(&self.body);
    buf_done(&self.value);
    buf_done(&self.plain);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}
