/* Reads: one snapshot, one answer. Watches are set where the read shows what they begin with. */
#include "zookeeper/zk_priv.h"

#include "clk/clk_now.h"
#include "discovery/discovery_list_reads.h"
#include "token_cache/token_cache_service.h"

enum jute_error zk_read_error(struct zk_conn *conn, enum err err)
{
    if (err == ERR_NOT_FOUND || err == ERR_TOO_LARGE) { /* no node has such a path */
        return JUTE_NO_NODE;
    }
    if (err != ERR_OK) {
        zk_conn_fail(conn);
        return JUTE_SYSTEM_ERROR;
    }
    return JUTE_OK;
}

void zk_write_stat(struct writer *w, const struct tree_stat *stat)
{
    const struct jute_stat out = {.czxid = stat->czxid,
                                  .mzxid = stat->mzxid,
                                  .ctime_ms = clk_meta_date(stat->ctime_ms),
                                  .mtime_ms = clk_meta_date(stat->mtime_ms),
                                  .version = stat->version,
                                  .cversion = stat->cversion,
                                  .aversion = stat->aversion,
                                  .ephemeral_owner = stat->owner,
                                  .data_length = (int32_t)stat->data_length,
                                  .children = (int32_t)stat->children,
                                  .pzxid = stat->pzxid};
    jute_write_stat(w, &out);
}

static enum jute_error look(struct zk_read *read, uint32_t perms, struct tree_node *ret_node)
{
    enum err err = zk_node_get(read, read->request->path, ret_node);
    if (err != ERR_OK) {
        return zk_read_error(read->conn, err);
    }
    const bool may = perms == 0 || tree_may(ret_node->acl, &read->client, perms) ||
                     zk_token_decides(read->conn, read->request->path);
    return may ? JUTE_OK : JUTE_NO_AUTH;
}

/* Without room the whole read is refused: its client would wait for news in vain. */
static enum jute_error watch(struct zk_read *read, enum watch_kind kind)
{
    return !read->request->watch || zk_watch_add(read->conn, read->request->path, (uint8_t)kind)
               ? JUTE_OK
               : JUTE_BAD_ARGUMENTS;
}

/* Also of a node that is not there: the watch tells when it is. */
static enum jute_error read_exists(struct zk_read *read, struct writer *w)
{
    struct tree_node node;
    if (bytes_find(read->request->path, 0) < read->request->path.len) {
        return JUTE_BAD_ARGUMENTS;
    }
    enum jute_error error = look(read, 0, &node);
    if (error == JUTE_OK) {
        zk_write_stat(w, &node.stat);
    }
    if ((error == JUTE_OK || error == JUTE_NO_NODE) && watch(read, WATCH_DATA) != JUTE_OK) {
        error = JUTE_BAD_ARGUMENTS;
    }
    return error;
}

static enum jute_error read_data(struct zk_read *read, struct writer *w)
{
    struct tree_node node;
    enum jute_error error = look(read, TREE_READ, &node);
    if (error == JUTE_OK) {
        jute_write_nullable(w, node.data);
        zk_write_stat(w, &node.stat);
        error = watch(read, WATCH_DATA);
    }
    return error;
}

/* ---- lists ----------------------------------------------------------------------------------- */

/* A vector whose count is known at its end. */
struct names {
    struct writer *w;
    struct bytes prefix;
    size_t at;
    uint32_t count;
    const struct zk_read *filtered; /* if set, the list has only what this client may see */
};

static struct names names_begin(struct writer *w)
{
    struct names names = {.w = w, .at = w->to->len};
    jute_write_int(w, 0);
    return names;
}

static void names_end(const struct names *names)
{
    if (names->w->err == ERR_OK) {
        put_u32_be(names->w->to->data + names->at, names->count);
    }
}

static enum err add_name(void *context, struct bytes name)
{
    struct names *names = context;
    if (bytes_has_prefix(name, names->prefix) &&
        (names->filtered == NULL || zk_may_see_service(names->filtered->conn, name))) {
        jute_write_buffer(names->w, name);
        names->count++;
    }
    return names->w->err;
}

static enum jute_error read_children(struct zk_read *read, struct writer *w)
{
    struct tree_node node;
    enum jute_error error = look(read, TREE_READ, &node);
    if (error != JUTE_OK) {
        return error;
    }
    const struct zk_edge *edge = read->conn->edge;
    const struct bytes service =
        list_reads_record_znode(list_reads_of(node_edge_node(edge->node)), read->txn,
                                read->request->path, loop_now(edge->loop));
    token_cache_record_lookup(edge->node, &read->conn->net, service);
    /* The snapshot is not written to: the node's slices stay. */
    struct names names = names_begin(w);
    names.filtered = zk_lists_only_own_services(read) ? read : NULL;
    error =
        zk_read_error(read->conn, tree_children(read->txn, read->request->path, add_name, &names));
    names_end(&names);
    if (error == JUTE_OK && read->request->op == JUTE_GET_CHILDREN2) {
        zk_write_stat(w, &node.stat);
    }
    return error == JUTE_OK ? watch(read, WATCH_CHILDREN) : error;
}

struct bytes zk_shown_id(const struct tree_id *id, bool all)
{
    size_t colon = bytes_find(id->id, ':');
    bool hide = !all && colon < id->id.len && bytes_eq_str(id->scheme, "digest");
    return hide ? bytes_of(id->id.data, colon) : id->id;
}

static void write_acl_id(struct writer *w, const struct tree_id *id, bool all)
{
    struct bytes shown = zk_shown_id(id, all);
    bool hidden = shown.len < id->id.len;
    jute_write_buffer(w, id->scheme);
    jute_write_int(w, (int32_t)(shown.len + (hidden ? 2 : 0)));
    write_raw(w, shown);
    if (hidden) {
        write_raw(w, BYTES_LITERAL(":x"));
    }
}

static enum jute_error read_acl(struct zk_read *read, struct writer *w)
{
    struct tree_node node;
    enum jute_error error = look(read, TREE_READ | TREE_ADMIN, &node);
    if (error != JUTE_OK) {
        return error;
    }
    bool all = tree_may(node.acl, &read->client, TREE_ADMIN);
    struct names names = names_begin(w);
    struct reader acl = reader_of(node.acl);
    uint32_t perms = 0;
    struct tree_id id;
    while (tree_acl_next(&acl, &perms, &id)) {
        jute_write_int(w, (int32_t)perms);
        write_acl_id(w, &id, all);
        names.count++;
    }
    names_end(&names);
    zk_write_stat(w, &node.stat);
    return JUTE_OK;
}

static enum jute_error read_ephemerals(struct zk_read *read, struct writer *w)
{
    struct names names = names_begin(w);
    names.prefix = read->request->path;
    enum err err = tree_ephemerals(read->txn, read->conn->session, add_name, &names);
    names_end(&names);
    return zk_read_error(read->conn, err);
}

static enum jute_error read_descendants(struct zk_read *read, struct writer *w)
{
    struct tree_node node;
    uint64_t count = 0;
    enum jute_error error = look(read, TREE_READ, &node);
    if (error == JUTE_OK) {
        error = zk_read_error(read->conn, tree_descendants(read->txn, read->request->path, &count));
        jute_write_int(w, count > INT32_MAX ? INT32_MAX : (int32_t)count);
    }
    return error;
}

static enum jute_error read_ids(struct zk_read *read, struct writer *w)
{
    jute_write_int(w, (int32_t)read->client.id_count);
    for (uint32_t i = 0; i < read->client.id_count; i++) {
        const struct tree_id *id = &read->client.ids[i];
        jute_write_buffer(w, id->scheme);
        jute_write_buffer(w, bytes_eq_str(id->scheme, "digest")
                                 ? bytes_of(id->id.data, bytes_find(id->id, ':'))
                                 : id->id);
    }
    return JUTE_OK;
}

enum jute_error zk_read(struct zk_read *read, struct writer *w)
{
    const enum jute_error denial = zk_authorize_read(read);
    if (denial != JUTE_OK) {
        return denial;
    }
    zk_discovery_note_lookup(read);
    switch (read->request->op) {
    case JUTE_EXISTS:
        return read_exists(read, w);
    case JUTE_GET_DATA:
        return read_data(read, w);
    case JUTE_GET_CHILDREN:
    case JUTE_GET_CHILDREN2:
        return read_children(read, w);
    case JUTE_GET_ACL:
        return read_acl(read, w);
    case JUTE_MULTI_READ:
        return zk_multi_read(read, w);
    case JUTE_GET_EPHEMERALS:
        return read_ephemerals(read, w);
    case JUTE_GET_ALL_CHILDREN_NUMBER:
        return read_descendants(read, w);
    case JUTE_WHO_AM_I:
        return read_ids(read, w);
    case JUTE_ADD_WATCH:
    case JUTE_CHECK_WATCHES:
    case JUTE_REMOVE_WATCHES:
        return zk_watch_request(read->conn, read->request, w);
    case JUTE_RECONFIG:
        return JUTE_RECONFIG_DISABLED; /* flotilla members does that */
    default:
        return JUTE_UNIMPLEMENTED;
    }
}
