/* Finds the znodes of catalog instances among the ephemeral znodes of their sessions.
 *
 * A list is a sequence of {session u64 | instance ID blob}. catalog_znode.c defines the IDs. */
#include "discovery/discovery_znodes.h"

#include "catalog/instance.h"
#include "tree/tree.h"

#include <stdio.h>
#include <stdlib.h>

#define SESSION_PREFIX BYTES_LITERAL("session:0x")

enum {
    OPERATION_BYTES = 64 /* more than a deletion needs besides its path */
};

struct znode_deletion {
    struct tree_change_writer change;
    struct buf *to;
    struct bytes id;
    size_t count;
    discovery_znode_name_fn *visit;
    void *context;
};

enum err discovery_znodes_add(const struct registry_instance *instance, struct buf *list)
{
    char digits[sizeof(uint64_t) * 2 + 1];
    if (instance->origin != REGISTRY_ORIGIN_ZOOKEEPER ||
        !bytes_has_prefix(instance->who, SESSION_PREFIX) ||
        bytes_to_cstr(bytes_from(instance->who, SESSION_PREFIX.len), digits, sizeof(digits)) !=
            ERR_OK) {
        return ERR_OK;
    }
    struct writer w = writer_of(list);
    write_u64(&w, strtoull(digits, NULL, 16));
    write_blob(&w, instance->id);
    return w.err;
}

/* Removes the last component from `path`, and returns it. */
static struct bytes pop_component(struct bytes *path)
{
    size_t begin = path->len;
    while (begin > 0 && path->data[begin - 1] != '/') {
        begin--;
    }
    const struct bytes last = bytes_from(*path, begin);
    path->len = begin > 0 ? begin - 1 : 0;
    return last;
}

static bool is_provider_of_instance(struct bytes url, struct bytes id)
{
    struct instance_provider provider;
    char prefix[REGISTRY_ADDRESS_MAX + sizeof("dubbo://:65535/")];
    struct buf text;
    buf_init(&text, url.len);
    const bool is_provider = instance_provider_read(url, &text, &provider) == ERR_OK;
    buf_done(&text);
    if (is_provider) {
        (void)snprintf(prefix, sizeof(prefix), "dubbo://%s:%u/", provider.host, provider.port);
    }
    return is_provider && bytes_has_prefix(id, bytes_of_str(prefix));
}

static enum err delete_if_of_instance(void *context, struct bytes path)
{
    struct znode_deletion *deletion = context;
    struct bytes rest = path;
    const struct bytes name = pop_component(&rest);
    struct bytes parent = pop_component(&rest);
    if (bytes_eq_str(parent, "providers") && is_provider_of_instance(name, deletion->id)) {
        parent = pop_component(&rest);
    } else if (!bytes_eq(path, deletion->id)) {
        return ERR_OK;
    }
    deletion->visit(deletion->context, parent);
    if (deletion->to->len + path.len + OPERATION_BYTES <= deletion->to->max) {
        const struct tree_op op = {.kind = TREE_OP_DELETE, .path = path, .version = -1};
        tree_change_add(&deletion->change, &op);
        deletion->count++;
    }
    return ERR_OK;
}

enum err discovery_znodes_encode_deletion(struct table_txn *txn, struct bytes list,
                                          discovery_znode_name_fn *visit, void *context,
                                          struct buf *to, uint16_t *ret_kind)
{
    const struct tree_id super = {BYTES_LITERAL("super"), BYTES_LITERAL("")};
    const struct tree_client client = {.id_count = 1, .ids = &super};
    struct znode_deletion deletion = {.to = to, .visit = visit, .context = context};
    tree_change_begin(&deletion.change, &client, to);
    for (struct reader r = reader_of(list); reader_left(&r) > 0 && reader_ok(&r);) {
        const uint64_t session = read_u64(&r);
        deletion.id = read_blob(&r, list.len);
        TRY(tree_ephemerals(txn, session, delete_if_of_instance, &deletion));
    }
    if (deletion.count == 0) {
        return ERR_NOT_FOUND;
    }
    TRY(tree_change_end(&deletion.change));
    *ret_kind = TREE_CMD_CHANGE;
    return ERR_OK;
}
