/* Multi: several operations that are done together or not at all, and several reads of one
 * snapshot.
 *
 * Source: MultiResponse and DataTree.processTxn of ZooKeeper 3.8. When one operation is refused,
 * the answer has an error for each: 0 for those before it, its own, and "runtime inconsistency" for
 * those behind it. */
#include "zookeeper/zk_priv.h"

/* The mode wants a time to live, for which the record has no room. */
static bool lacks_ttl(const struct jute_request *part)
{
    bool is_create =
        part->op == JUTE_CREATE || part->op == JUTE_CREATE2 || part->op == JUTE_CREATE_CONTAINER;
    return is_create &&
           (part->number == JUTE_PERSISTENT_TTL || part->number == JUTE_PERSISTENT_SEQUENTIAL_TTL);
}

enum jute_error zk_multi_add(struct zk_conn *conn, struct bytes multi,
                             struct tree_change_writer *change, struct zk_parts *ret_parts)
{
    struct reader r = reader_of(multi);
    struct jute_request part;
    struct zk_parts parts = {.odd = UINT32_MAX};
    enum err err = ERR_OK;
    for (; (err = jute_multi_next(&r, &part)) == ERR_OK; parts.count++) {
        if (!zk_is_write(part.op)) {
            return JUTE_MARSHALLING_ERROR;
        }
        if (parts.odd == UINT32_MAX && lacks_ttl(&part)) {
            parts.odd = parts.count;
        }
        parts.has_long_path |= part.path.len > TREE_PATH_MAX;
        struct tree_op op = zk_tree_op(conn->edge, &part);
        tree_change_add(change, &op);
        zk_log_write_limits(conn, &part, op.acl);
    }
    *ret_parts = parts;
    return err == ERR_NOT_FOUND ? JUTE_OK : JUTE_MARSHALLING_ERROR;
}

static void write_end(struct writer *w)
{
    jute_write_multi_head(w, JUTE_ERROR, true, -1);
}

static void write_error(struct writer *w, enum jute_error error)
{
    jute_write_multi_head(w, JUTE_ERROR, false, error);
    jute_write_int(w, error);
}

void zk_multi_refused(struct writer *w, uint32_t parts, uint32_t part, enum jute_error error)
{
    for (uint32_t i = 0; i < parts; i++) {
        write_error(w, i < part ? JUTE_OK : i == part ? error : JUTE_RUNTIME_INCONSISTENCY);
    }
    write_end(w);
}

static bool is_plain(const struct tree_done *done)
{
    return done->node_kind == TREE_PERSISTENT || done->node_kind == TREE_EPHEMERAL;
}

/* Whatever kind of create it was: containers and nodes with a time to live are answered as create2,
 * all others as the plain one. */
static void write_result(struct writer *w, const struct tree_done *done)
{
    switch (done->kind) {
    case TREE_OP_CREATE:
        jute_write_multi_head(w, is_plain(done) ? JUTE_CREATE : JUTE_CREATE2, false, JUTE_OK);
        jute_write_buffer(w, done->path);
        if (!is_plain(done)) {
            zk_write_stat(w, &done->stat);
        }
        break;
    case TREE_OP_SET:
        jute_write_multi_head(w, JUTE_SET_DATA, false, JUTE_OK);
        zk_write_stat(w, &done->stat);
        break;
    case TREE_OP_DELETE:
        jute_write_multi_head(w, JUTE_DELETE, false, JUTE_OK);
        break;
    case TREE_OP_CHECK:
    case TREE_OP_SET_ACL: /* cannot be part of one */
        jute_write_multi_head(w, JUTE_CHECK, false, JUTE_OK);
        break;
    }
}

void zk_multi_done(struct writer *w, struct bytes reply)
{
    struct reader r = reader_of(reply);
    struct tree_done done;
    while (tree_done_next(&r, &done)) {
        write_result(w, &done);
    }
    write_end(w);
}

/* ---- reads ----------------------------------------------------------------------------------- */

enum jute_error zk_multi_read(struct zk_read *read, struct writer *w)
{
    struct reader r = reader_of(read->request->multi);
    struct jute_request part;
    enum err err = ERR_OK;
    size_t begin = w->to->len;
    while ((err = jute_multi_next(&r, &part)) == ERR_OK) {
        if (w->to->len - begin > ZK_MULTI_READ_MAX) {
            zk_log_limit(read->conn, ZK_LIMIT_MULTI_READ);
            return JUTE_BAD_ARGUMENTS;
        }
        if (part.op != JUTE_GET_DATA && part.op != JUTE_GET_CHILDREN) {
            return JUTE_MARSHALLING_ERROR;
        }
        struct zk_read one = *read;
        one.request = &part;
        size_t start = w->to->len;
        jute_write_multi_head(w, part.op, false, JUTE_OK);
        enum jute_error error = zk_read(&one, w);
        if (error != JUTE_OK && w->err == ERR_OK) {
            w->to->len = start;
            write_error(w, error);
        }
    }
    write_end(w);
    return err == ERR_NOT_FOUND ? JUTE_OK : JUTE_MARSHALLING_ERROR;
}
