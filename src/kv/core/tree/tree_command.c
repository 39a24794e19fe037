/* Tree: bodies of the commands, and replies. See tree.h and tree_priv.h.
 *
 * After version u8, which is 2 for what makes nodes of long paths and else 1:
 *   change:       session u64 | epoch u64 | id count u8 | {scheme blob, id blob} ... | operations
 *   operation:    kind u8 | path blob, then
 *     create:     node kind u8 | sequential u8 | ttl varint | acl blob | data
 *     set:        version u32 | data
 *     set acl:    version u32 | acl blob
 *     others:     version u32
 *     data:       0 for null, or length + 1, as varint | that many bytes
 *   end session:  session u64 | epoch u64
 *   close:        session u64 | epoch u64 | at once u32
 *   reap:         path blob
 *   again:        path blob | row (tree_priv.h)
 *   children:     path blob | made u32 | pzxid u64
 *   seen:         zxid u64
 * Reply: per operation kind u8 | zxid u64, then for create node kind u8 and the path blob, and for
 * create, set and set acl the stat. */
#include "tree/tree_priv.h"

/* Of a command that makes a node with so many bytes of path. */
static uint8_t body_version(size_t path_len)
{
    return path_len > TREE_PATH_FIRST_MAX ? TREE_BODY_NEWEST : APPLY_BODY_VERSION;
}

/* ---- changes --------------------------------------------------------------------------------- */

void tree_change_begin(struct tree_change_writer *change, const struct tree_client *client,
                       struct buf *to)
{
    struct writer *w = &change->w;
    *w = writer_of(to);
    change->begin = to->len;
    if (client->id_count > TREE_IDS_MAX) {
        w->err = ERR_TOO_LARGE;
    }
    write_u8(w, APPLY_BODY_VERSION);
    write_u64(w, client->session);
    write_u64(w, client->epoch);
    write_u8(w, (uint8_t)client->id_count);
    for (uint32_t i = 0; i < client->id_count && w->err == ERR_OK; i++) {
        const struct tree_id *id = &client->ids[i];
        bool too_large = id->scheme.len > TREE_SCHEME_MAX || id->id.len > TREE_ID_MAX;
        w->err = too_large ? ERR_TOO_LARGE : w->err;
        write_blob(w, id->scheme);
        write_blob(w, id->id);
    }
}

static void write_data(struct writer *w, struct bytes data)
{
    write_varint(w, data.data == NULL ? 0 : (uint64_t)data.len + 1);
    write_raw(w, data);
}

static struct bytes read_data(struct reader *r)
{
    uint64_t len = read_varint(r);
    if (len == 0) {
        return (struct bytes){NULL, 0};
    }
    return read_raw(r, (size_t)(len - 1));
}

void tree_change_newest(struct tree_change_writer *change)
{
    if (change->w.err == ERR_OK) {
        change->w.to->data[change->begin] = TREE_BODY_NEWEST;
    }
}

void tree_change_add(struct tree_change_writer *change, const struct tree_op *op)
{
    struct writer *w = &change->w;
    write_u8(w, (uint8_t)op->kind);
    write_blob(w, op->path);
    if (op->kind == TREE_OP_CREATE) {
        uint8_t version = body_version(op->path.len + (op->sequential ? TREE_NUMBER_LEN : 0));
        if (version > APPLY_BODY_VERSION && w->err == ERR_OK) {
            w->to->data[change->begin] = version;
        }
        write_u8(w, (uint8_t)op->node_kind);
        write_u8(w, op->sequential ? 1 : 0);
        write_varint(w, op->ttl_ms);
        write_blob(w, op->acl);
        write_data(w, op->data);
        return;
    }
    write_u32(w, (uint32_t)op->version);
    if (op->kind == TREE_OP_SET) {
        write_data(w, op->data);
    } else if (op->kind == TREE_OP_SET_ACL) {
        write_blob(w, op->acl);
    }
}

enum err tree_change_end(struct tree_change_writer *change)
{
    return change->w.err;
}

bool client_read(struct reader *r, struct tree_client *ret_client, struct tree_id ids[TREE_IDS_MAX])
{
    *ret_client = (struct tree_client){.session = read_u64(r), .ids = ids};
    ret_client->epoch = read_u64(r);
    ret_client->id_count = read_u8(r);
    if (ret_client->id_count > TREE_IDS_MAX) {
        return false;
    }
    for (uint32_t i = 0; i < ret_client->id_count; i++) {
        ids[i].scheme = read_blob(r, TREE_SCHEME_MAX);
        ids[i].id = read_blob(r, TREE_ID_MAX);
    }
    return reader_ok(r);
}

bool op_read(struct reader *r, struct tree_op *ret_op)
{
    size_t most = reader_left(r);
    struct tree_op op = {.kind = (enum tree_op_kind)read_u8(r)};
    op.path = read_blob(r, most);
    if (op.kind == TREE_OP_CREATE) {
        op.node_kind = (enum tree_node_kind)read_u8(r);
        uint8_t sequential = read_u8(r);
        op.sequential = sequential != 0;
        op.ttl_ms = read_varint(r);
        op.acl = read_blob(r, most);
        op.data = read_data(r);
        *ret_op = op;
        return reader_ok(r) && op.node_kind <= TREE_TTL && sequential <= 1;
    }
    op.version = (int32_t)read_u32(r);
    if (op.kind == TREE_OP_SET) {
        op.data = read_data(r);
    } else if (op.kind == TREE_OP_SET_ACL) {
        op.acl = read_blob(r, most);
    }
    *ret_op = op;
    return reader_ok(r) && op.kind >= TREE_OP_CREATE && op.kind <= TREE_OP_CHECK;
}

bool tree_change_only_deletes(struct bytes body)
{
    struct reader r;
    struct tree_client client;
    struct tree_id ids[TREE_IDS_MAX];
    struct tree_op op;
    bool good = apply_body_open(body, &r) == ERR_OK && client_read(&r, &client, ids) &&
                client.session == 0 && reader_left(&r) > 0;
    while (good && reader_left(&r) > 0) {
        good = op_read(&r, &op) && op.kind == TREE_OP_DELETE;
    }
    return good;
}

/* ---- replies --------------------------------------------------------------------------------- */

static void write_stat(struct writer *w, const struct tree_stat *stat)
{
    write_u64(w, stat->czxid);
    write_u64(w, stat->mzxid);
    write_u64(w, stat->pzxid);
    write_u64(w, stat->ctime_ms);
    write_u64(w, stat->mtime_ms);
    write_u32(w, (uint32_t)stat->version);
    write_u32(w, (uint32_t)stat->cversion);
    write_u32(w, (uint32_t)stat->aversion);
    write_u64(w, stat->owner);
    write_u32(w, stat->data_length);
    write_u32(w, stat->children);
}

static void read_stat(struct reader *r, struct tree_stat *stat)
{
    stat->czxid = read_u64(r);
    stat->mzxid = read_u64(r);
    stat->pzxid = read_u64(r);
    stat->ctime_ms = read_u64(r);
    stat->mtime_ms = read_u64(r);
    stat->version = (int32_t)read_u32(r);
    stat->cversion = (int32_t)read_u32(r);
    stat->aversion = (int32_t)read_u32(r);
    stat->owner = read_u64(r);
    stat->data_length = read_u32(r);
    stat->children = read_u32(r);
}

static bool has_stat(enum tree_op_kind kind)
{
    return kind == TREE_OP_CREATE || kind == TREE_OP_SET || kind == TREE_OP_SET_ACL;
}

enum err done_write(const struct tree_done *done, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, (uint8_t)done->kind);
    write_u64(&w, done->zxid);
    if (done->kind == TREE_OP_CREATE) {
        write_u8(&w, (uint8_t)done->node_kind);
        write_blob(&w, done->path);
    }
    if (has_stat(done->kind)) {
        write_stat(&w, &done->stat);
    }
    return w.err;
}

bool tree_done_next(struct reader *reply, struct tree_done *ret_done)
{
    if (reader_left(reply) == 0) {
        return false;
    }
    struct tree_done done = {.kind = (enum tree_op_kind)read_u8(reply)};
    done.zxid = read_u64(reply);
    if (done.kind == TREE_OP_CREATE) {
        done.node_kind = (enum tree_node_kind)read_u8(reply);
        done.path = read_blob(reply, reader_left(reply));
    }
    if (has_stat(done.kind)) {
        read_stat(reply, &done.stat);
    }
    *ret_done = done;
    return reader_ok(reply);
}

/* ---- the others ------------------------------------------------------------------------------ */

enum err tree_end_session_encode(uint64_t session, uint64_t epoch, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, APPLY_BODY_VERSION);
    write_u64(&w, session);
    write_u64(&w, epoch);
    return w.err;
}

enum err tree_close_session_encode(uint64_t session, uint64_t epoch, uint32_t at_once,
                                   struct buf *to)
{
    enum err err = tree_end_session_encode(session, epoch, to);
    struct writer w = writer_of(to);
    write_u32(&w, at_once);
    return err == ERR_OK ? w.err : err;
}

enum err tree_reap_encode(struct bytes path, struct buf *to)
{
    if (path.len > TREE_PATH_MAX) {
        return ERR_TOO_LARGE;
    }
    struct writer w = writer_of(to);
    write_u8(&w, APPLY_BODY_VERSION);
    write_blob(&w, path);
    return w.err;
}

/* ---- as it was elsewhere --------------------------------------------------------------------- */

static enum err again_encode(struct bytes path, const struct node_row *row, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, body_version(path.len));
    write_blob(&w, path);
    return w.err == ERR_OK ? node_row_encode(row, to) : w.err;
}

enum err tree_again_encode(const struct tree_again *again, struct buf *to)
{
    const struct tree_stat *stat = &again->stat;
    struct node_row row = {
        .kind = again->node_kind,
        .czxid = stat->czxid,
        .mzxid = stat->mzxid,
        .ctime_ms = stat->ctime_ms,
        .mtime_ms = stat->mtime_ms,
        .version = (uint32_t)stat->version,
        .aversion = (uint32_t)stat->aversion,
        .ttl_ms = again->ttl_ms,
        .acl = again->acl,
        .data = again->data,
    };
    return again_encode(again->path, &row, to);
}

enum err tree_again_adapt(struct table_txn *txn, struct bytes body,
                          clk_ms (*convert)(clk_ms time_ms), struct buf *to)
{
    struct reader r = reader_of(body);
    struct node_row row;
    (void)read_u8(&r);
    const struct bytes path = read_blob(&r, reader_left(&r));
    const size_t head = body.len - reader_left(&r);
    if (!reader_ok(&r) || node_row_decode(bytes_from(body, head), &row) != ERR_OK) {
        return ERR_BAD_INPUT;
    }
    struct tree_node here;
    if (tree_path_is_valid(path, false) && tree_get(txn, path, &here) == ERR_OK &&
        here.kind != row.kind && here.kind != TREE_EPHEMERAL &&
        (here.kind == TREE_PERSISTENT ? row.kind == TREE_CONTAINER
                                      : row.data.len == 0 || bytes_eq(row.data, here.data))) {
        row.kind = here.kind;
        row.ttl_ms = here.ttl_ms;
    }
    row.ctime_ms = convert(row.ctime_ms);
    row.mtime_ms = convert(row.mtime_ms);
    struct writer w = writer_of(to);
    write_raw(&w, bytes_of(body.data, head));
    return w.err == ERR_OK ? node_row_encode(&row, to) : w.err;
}

static enum err children_encode(struct bytes path, const struct children_row *row, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, body_version(path.len));
    write_blob(&w, path);
    write_u32(&w, row->made);
    write_u64(&w, row->pzxid);
    return w.err;
}

enum err tree_children_again_encode(struct bytes path, const struct tree_stat *stat, struct buf *to)
{
    uint32_t made = ((uint32_t)stat->cversion + stat->children) / 2;
    struct children_row row = {.made = made, .pzxid = stat->pzxid};
    return children_encode(path, &row, to);
}

enum err tree_seen_encode(uint64_t zxid, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, APPLY_BODY_VERSION);
    write_u64(&w, zxid);
    return w.err;
}

static enum err node_again(struct bytes key, struct bytes value, struct buf *to, uint16_t *ret_kind)
{
    TREE_TEXT(path);
    struct node_row row;
    enum err err = key.len > TREE_PATH_MAX ? ERR_CORRUPT : node_row_decode(value, &row);
    if (err != ERR_OK || row.kind == TREE_EPHEMERAL) {
        return err;
    }
    *ret_kind = TREE_CMD_AGAIN;
    return again_encode(tree_path_of_key(key, &path), &row, to);
}

enum err tree_row_again_encode(enum table_id table, struct bytes key, struct bytes value,
                               uint64_t applied, struct buf *to, uint16_t *ret_kind)
{
    struct totals_row totals;
    struct children_row children;
    enum err err = ERR_OK;
    *ret_kind = 0;
    if (table == TABLE_ZNODES) {
        return node_again(key, value, to, ret_kind);
    }
    if (table == TABLE_CHILDREN) {
        *ret_kind = TREE_CMD_CHILDREN_AGAIN;
        err = children_row_decode(value, &children);
        return err == ERR_OK ? children_encode(key, &children, to) : err;
    }
    if (table == TABLE_INDEXES && bytes_eq(key, TOTALS_KEY)) {
        *ret_kind = TREE_CMD_SEEN;
        err = totals_decode(value, &totals);
        return err == ERR_OK ? tree_seen_encode(totals.zxid_base + applied, to) : err;
    }
    return ERR_OK;
}
