/* The API door: nodes of another ensemble, put into the tree as they were there.
 *
 * PUT znodes              body: {kind u16 | length varint | command} ..., as core/tree encodes them
 *   GET znodes?from=PATH    {"paths": [...], "ctimes_ms": [...], "next": PATH}: those that are not
 *                           ephemeral, some at a time; "next" is missing at the end
 *
 * What `flotilla zookeeper import` sends and asks. The rows go through the log one after the other,
 * all under way at once. Only commands that make nodes, and that no ZooKeeper client can send, are
 * taken, and deletions. All of it may be sent again. */
#include "clk/clk_now.h"
#include "kv_api/kv_api.h"
#include "tree/tree.h"
#include "web_instances/web_instances.h"

enum {
    PATHS_MAX = 5000, /* looked at for one answer */
    ROWS_MAX = 1024,
    ROW_MAX = TREE_DATA_MAX + 64 * 1024
};

struct put;

struct put_row {
    struct node_proposal proposal;
    struct put *put;
    bool waiting;
    enum err verdict;
    enum tree_refusal why;
};

/* Made by web_op_new. */
struct put {
    struct web_op op; /* first */
    struct node_call call;
    enum err err; /* the first thing that kept a row from the log */
    uint64_t index;
    uint32_t count;
    uint32_t waiting;
    struct put_row rows[];
};

struct row {
    uint16_t kind;
    struct bytes body;
};

/* Nodes stop at a command whose body has a version that they cannot apply, so such a row must not
 * get into the log. */
static bool next_row(struct reader *r, struct row *ret_row)
{
    ret_row->kind = read_u16(r);
    ret_row->body = read_blob(r, ROW_MAX);
    bool known = ret_row->kind == TREE_CMD_AGAIN || ret_row->kind == TREE_CMD_CHILDREN_AGAIN ||
                 ret_row->kind == TREE_CMD_SEEN ||
                 (ret_row->kind == TREE_CMD_CHANGE && tree_change_only_deletes(ret_row->body));
    const uint8_t newest = ret_row->kind == TREE_CMD_SEEN ? APPLY_BODY_VERSION : TREE_BODY_NEWEST;
    const uint8_t version = ret_row->body.len > 0 ? ret_row->body.data[0] : 0;
    return reader_ok(r) && known && version >= APPLY_BODY_VERSION && version <= newest;
}

/* 0: malformed, or too many, or none. */
static uint32_t count_rows(struct bytes body)
{
    struct reader r = reader_of(body);
    struct row row;
    uint32_t count = 0;
    while (reader_left(&r) > 0) {
        if (!next_row(&r, &row) || ++count > ROWS_MAX) {
            return 0;
        }
    }
    return count;
}

/* The words of the tree's refusals, for programs. */
static const char *word_of(const struct put_row *row)
{
    return row->why == TREE_NO_NODE                      ? "no_parent"
           : row->why == TREE_NODE_EXISTS                ? "other_kind"
           : row->why == TREE_NOT_EMPTY                  ? "has_children"
           : row->why == TREE_NO_CHILDREN_FOR_EPHEMERALS ? "ephemeral_parent"
                                                         : err_name(row->verdict);
}

static void answer(struct put *put)
{
    struct web_ask ask = {.frontend = put->op.frontend, .http = put->op.request};
    struct json_out out;
    web_op_end(&put->op);
    if (put->err != ERR_OK) {
        web_refuse(ask.frontend, ask.http, put->err, NULL);
        return;
    }
    web_json_begin(&ask, &out);
    json_out_object(&out);
    json_out_field_u64(&out, "index", put->index);
    json_out_key(&out, "refused");
    json_out_array(&out);
    for (uint32_t i = 0; i < put->count; i++) {
        if (put->rows[i].verdict != ERR_OK) {
            json_out_object(&out);
            json_out_field_u64(&out, "row", i);
            json_out_field_str(&out, "reason", word_of(&put->rows[i]));
            json_out_object_end(&out);
        }
    }
    json_out_array_end(&out);
    json_out_object_end(&out);
    web_answer_json(&ask, &out, NULL, 0);
}

static void on_proposed(struct node_proposal *proposal, enum err err,
                        const struct node_result *result)
{
    struct put_row *row = CONTAINER_OF(proposal, struct put_row, proposal);
    struct put *put = row->put;
    row->waiting = false;
    put->waiting--;
    if (err == ERR_OK && !result->duplicate) {
        row->verdict = result->verdict.err;
        row->why = row->verdict == ERR_OK ? TREE_OK : tree_refused_why(result->verdict.value);
        put->index = result->index;
    } else if (put->err == ERR_OK) {
        put->err = err == ERR_OK ? ERR_UNKNOWN : err;
    }
    if (put->waiting == 0) {
        answer(put);
    }
}

static void cancel(struct web_op *op)
{
    struct put *put = CONTAINER_OF(op, struct put, op);
    for (uint32_t i = 0; i < put->count; i++) {
        if (put->rows[i].waiting) {
            node_propose_cancel(op->frontend->web->edge, &put->rows[i].proposal);
        }
    }
}

static clk_ms meta_time_of(clk_ms date_ms)
{
    return clk_shift(date_ms, -clk_meta_offset_ms());
}

struct imported_znode {
    struct bytes body;
    struct buf *adapted;
};

static enum err adapt_znode(void *context, struct table_txn *txn)
{
    const struct imported_znode *znode = context;
    return tree_again_adapt(txn, znode->body, meta_time_of, znode->adapted);
}

/* A node comes with dates, and the tree measures its TTL in the time of group 1. A malformed row is
 * proposed unchanged, and the tree rejects it. */
static enum err propose_row(struct put *put, struct row row, struct node_proposal *proposal)
{
    struct buf shifted;
    buf_init(&shifted, ROW_MAX);
    struct imported_znode znode = {row.body, &shifted};
    if (row.kind == TREE_CMD_AGAIN &&
        node_peek(put->op.frontend->web->edge, 0, adapt_znode, &znode) == ERR_OK) {
        row.body = buf_bytes(&shifted);
    }
    enum err err =
        node_propose(put->op.frontend->web->edge, &put->call, row.kind, row.body, proposal);
    buf_done(&shifted);
    return err;
}

/* Rows behind one that was not taken are not sent: their parents could be missing. */
static void propose_all(struct put *put)
{
    struct reader r = reader_of(put->op.request->body);
    struct row row;
    for (uint32_t i = 0; i < put->count && put->err == ERR_OK && next_row(&r, &row); i++) {
        struct put_row *to = &put->rows[i];
        to->put = put;
        to->proposal.done = on_proposed;
        enum err err = propose_row(put, row, &to->proposal);
        to->waiting = err == ERR_OK;
        put->waiting += to->waiting;
        if (err == ERR_UNSUPPORTED) {
            to->verdict = err; /* some member cannot keep this one */
        } else {
            put->err = err;
        }
    }
}

/* ---- what there is --------------------------------------------------------------------------- */

static enum err write_path(void *context, struct bytes path)
{
    json_out_bytes(context, path);
    return ERR_OK;
}

struct ctimes {
    struct table_txn *txn;
    struct json_out *out;
};

static enum err write_ctime(void *context, struct bytes path)
{
    const struct ctimes *ctimes = context;
    struct tree_node node;
    enum err err = tree_get(ctimes->txn, path, &node);
    if (err == ERR_OK) {
        json_out_u64(ctimes->out, clk_meta_date(node.stat.ctime_ms));
    }
    return err;
}

static enum err render_paths(struct api_read *read, struct json_out *out,
                             const struct node_snapshot *snapshot, uint64_t index)
{
    TREE_TEXT(next);
    struct bytes from = {NULL, 0};
    (void)index;
    (void)web_param(&read->ask, "from", &from);
    struct tree_stretch stretch = {.at = from, .most = PATHS_MAX};
    json_out_object(out);
    json_out_key(out, "paths");
    json_out_array(out);
    enum err err = tree_nodes(snapshot->txn, &stretch, &next, write_path, out);
    json_out_array_end(out);
    struct ctimes ctimes = {snapshot->txn, out};
    stretch = (struct tree_stretch){.at = from, .most = PATHS_MAX};
    json_out_key(out, "ctimes_ms");
    json_out_array(out);
    err = err == ERR_OK ? tree_nodes(snapshot->txn, &stretch, &next, write_ctime, &ctimes) : err;
    json_out_array_end(out);
    if (stretch.at.len > 0) {
        json_out_key(out, "next");
        json_out_bytes(out, stretch.at);
    }
    json_out_object_end(out);
    return err;
}

static void list_paths(const struct web_ask *ask)
{
    struct api_read *read = api_read_new(ask);
    if (read != NULL) {
        read->render = render_paths;
        api_read_start(read);
    }
}

/* ---- the request ----------------------------------------------------------------------------- */

void api_znodes(const struct web_ask *ask)
{
    if (ask->http->method != HTTP1_METHOD_PUT) {
        list_paths(ask);
        return;
    }
    if (web_refuse_instances_below(ask, BYTES_LITERAL("/"))) {
        return;
    }
    uint32_t count = count_rows(ask->http->body);
    if (count == 0) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "the body must contain 1 to %d znode rows", ROWS_MAX);
        return;
    }
    if (web_refuse_data(ask)) {
        return;
    }
    size_t size = sizeof(struct put) + count * sizeof(struct put_row);
    struct put *put = web_op_new(ask->frontend, ask->http, size);
    if (put == NULL) {
        return;
    }
    put->op.cancel = cancel;
    put->call = web_call(ask->http);
    put->count = count;
    web_op_begin(&put->op);
    propose_all(put);
    if (put->waiting == 0) {
        answer(put);
    }
}
