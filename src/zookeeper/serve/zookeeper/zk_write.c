/* Writes: requests become commands of the tree, results become answers, in the order of the log. */
#include "zookeeper/zk_priv.h"

#include "machine/machine.h"

bool zk_is_write(int32_t op)
{
    switch (op) {
    case JUTE_CREATE:
    case JUTE_CREATE2:
    case JUTE_CREATE_CONTAINER:
    case JUTE_CREATE_TTL:
    case JUTE_DELETE:
    case JUTE_SET_DATA:
    case JUTE_SET_ACL:
    case JUTE_CHECK:
    case JUTE_MULTI:
        return true;
    default:
        return false;
    }
}

enum jute_error zk_refusal(enum tree_refusal why)
{
    switch (why) {
    case TREE_OK:
        return JUTE_OK;
    case TREE_BAD_ARGUMENTS:
    case TREE_TOO_LARGE:
        return JUTE_BAD_ARGUMENTS;
    case TREE_NO_NODE:
        return JUTE_NO_NODE;
    case TREE_NODE_EXISTS:
        return JUTE_NODE_EXISTS;
    case TREE_NOT_EMPTY:
        return JUTE_NOT_EMPTY;
    case TREE_BAD_VERSION:
        return JUTE_BAD_VERSION;
    case TREE_NO_AUTH:
        return JUTE_NO_AUTH;
    case TREE_INVALID_ACL:
        return JUTE_INVALID_ACL;
    case TREE_NO_CHILDREN_FOR_EPHEMERALS:
        return JUTE_NO_CHILDREN_FOR_EPHEMERALS;
    case TREE_SESSION_EXPIRED:
        return JUTE_SESSION_EXPIRED;
    case TREE_SESSION_MOVED:
        return JUTE_SESSION_MOVED;
    case TREE_QUOTA_EXCEEDED:
        return JUTE_QUOTA_EXCEEDED;
    }
    return JUTE_SYSTEM_ERROR;
}

/* ---- operations ------------------------------------------------------------------------------ */

/* An empty list is refused in its turn; so one that cannot be said is left empty. */
static struct bytes encode_acl(struct buf *to, const struct jute_list *list)
{
    struct reader items = reader_of(list->items);
    buf_clear(to);
    for (uint32_t i = 0; i < list->count; i++) {
        struct jute_acl acl = jute_acl_next(&items);
        struct tree_id id = {acl.scheme, acl.id};
        if (tree_acl_add(to, (uint32_t)acl.perms, &id) != ERR_OK) {
            buf_clear(to);
            break;
        }
    }
    return buf_bytes(to);
}

static void set_mode(const struct jute_request *request, struct tree_op *op)
{
    op->ttl_ms = (uint64_t)request->wide;
    switch (request->number) {
    case JUTE_PERSISTENT:
    case JUTE_PERSISTENT_SEQUENTIAL:
        op->node_kind = TREE_PERSISTENT;
        break;
    case JUTE_EPHEMERAL:
    case JUTE_EPHEMERAL_SEQUENTIAL:
        op->node_kind = TREE_EPHEMERAL;
        break;
    case JUTE_CONTAINER:
        op->node_kind = TREE_CONTAINER;
        break;
    case JUTE_PERSISTENT_TTL:
    case JUTE_PERSISTENT_SEQUENTIAL_TTL:
        op->node_kind = TREE_TTL;
        break;
    default: /* no such mode: refused in its turn, as a time to live of 0 is */
        op->node_kind = TREE_TTL;
        op->ttl_ms = 0;
        break;
    }
    op->sequential = request->number == JUTE_PERSISTENT_SEQUENTIAL ||
                     request->number == JUTE_EPHEMERAL_SEQUENTIAL ||
                     request->number == JUTE_PERSISTENT_SEQUENTIAL_TTL;
}

struct tree_op zk_tree_op(struct zk_edge *edge, const struct jute_request *request)
{
    struct tree_op op = {.path = request->path, .data = request->data, .version = request->number};
    switch (request->op) {
    case JUTE_DELETE:
        op.kind = TREE_OP_DELETE;
        break;
    case JUTE_SET_DATA:
        op.kind = TREE_OP_SET;
        break;
    case JUTE_SET_ACL:
        op.kind = TREE_OP_SET_ACL;
        op.acl = encode_acl(&edge->acl, &request->acl);
        break;
    case JUTE_CHECK:
        op.kind = TREE_OP_CHECK;
        break;
    default:
        op.kind = TREE_OP_CREATE;
        op.acl = encode_acl(&edge->acl, &request->acl);
        set_mode(request, &op);
        break;
    }
    return op;
}

/* ---- answers --------------------------------------------------------------------------------- */

static void write_done(struct zk_write *write, struct writer *w, struct bytes reply)
{
    struct reader r = reader_of(reply);
    struct tree_done done;
    if (write->op == JUTE_MULTI) {
        zk_multi_done(w, reply);
        return;
    }
    if (!tree_done_next(&r, &done)) {
        zk_conn_fail(write->conn);
        return;
    }
    if (done.kind == TREE_OP_CREATE) {
        jute_write_buffer(w, done.path);
    }
    if (write->op != JUTE_CREATE && write->op != JUTE_DELETE && write->op != JUTE_CHECK) {
        zk_write_stat(w, &done.stat);
    }
}

static void answer_refused(struct zk_write *write, uint64_t refusal, struct zk_reply *reply)
{
    enum jute_error error = zk_refusal(tree_refused_why(refusal));
    uint32_t part = tree_refused_op(refusal);
    error = error == JUTE_OK ? JUTE_SYSTEM_ERROR : error;
    if (tree_refused_why(refusal) == TREE_TOO_LARGE && !write->has_long_path) {
        zk_log_limit(write->conn, ZK_LIMIT_CHANGE);
    }
    if (write->op != JUTE_MULTI || error == JUTE_SESSION_MOVED) {
        zk_reply_error(reply, error);
    } else if (part == write->odd_part) {
        zk_reply_error(reply, JUTE_MARSHALLING_ERROR);
    } else {
        zk_multi_refused(&reply->w, write->parts, part, error);
    }
}

static void answer(struct zk_write *write, const struct node_result *result)
{
    struct zk_conn *conn = write->conn;
    uint64_t zxid = zk_entry_zxid(conn->edge, result->index);
    struct zk_reply reply = zk_reply_begin(conn, write->xid, zxid);
    if (write->op == JUTE_CLOSE_SESSION) {
        zk_conn_end(conn); /* also when it had ended before */
    } else if (result->verdict.err == ERR_OK) {
        write_done(write, &reply.w, result->reply);
    } else {
        answer_refused(write, result->verdict.value, &reply);
    }
    zk_reply_end(&reply);
}

/* Into edge->command. ERR_FULL (buffer). */
static enum err encode_end(struct zk_conn *conn, uint16_t *ret_kind)
{
    struct buf *command = &conn->edge->command;
    buf_clear(command);
    return sessions_end_encode(node_edge_node(conn->edge->node), conn->session, conn->epoch,
                               command, ret_kind);
}

/* The next step of the end of a session with many nodes; the client gets its answer with the last
 * one. False: its lease will see to that. */
static bool go_on_ending(struct zk_write *write)
{
    struct zk_conn *conn = write->conn;
    struct zk_edge *edge = conn->edge;
    const struct node_call call = {.principal = BYTES_LITERAL("anonymous"), .deadline = CLK_NEVER};
    uint16_t kind = 0;
    zk_session_heard(conn);
    return conn->session != 0 && encode_end(conn, &kind) == ERR_OK &&
           node_propose(edge->node, &call, kind, buf_bytes(&edge->command), &write->proposal) ==
               ERR_OK;
}

/* A result that is not known is told as ZooKeeper's servers do it: the connection is lost. */
static void on_written(struct node_proposal *proposal, enum err err,
                       const struct node_result *result)
{
    struct zk_write *write = CONTAINER_OF(proposal, struct zk_write, proposal);
    struct zk_conn *conn = write->conn;
    struct zk_edge *edge = conn->edge;
    bool is_first = conn->writes.next == &write->link;
    bool ends = err == ERR_OK && !result->duplicate && write->op == JUTE_CLOSE_SESSION &&
                result->verdict.err == ERR_OK && result->verdict.value == TREE_UNFINISHED;
    if (ends && is_first && !conn->failed && go_on_ending(write)) {
        return;
    }
    list_remove(&write->link);
    conn->write_count--;
    edge->under_way -= write->cost;
    if (err != ERR_OK || result->duplicate || ends || !is_first) {
        zk_conn_fail(conn);
    } else if (!conn->failed) {
        answer(write, result);
        metric_hist_add(&edge->metrics.write_us, (loop_now(edge->loop) - write->since) / 1000);
    }
    pool_put(&edge->write_pool, write);
    if (conn->waits && (conn->write_count == 0 || conn->write_count == ZK_PENDING_MAX / 2)) {
        zk_conn_wake(conn);
    }
}

void zk_writes_drop(struct zk_conn *conn)
{
    struct list *link = NULL;
    while ((link = list_pop_front(&conn->writes)) != NULL) {
        struct zk_write *write = CONTAINER_OF(link, struct zk_write, link);
        node_propose_cancel(conn->edge->node, &write->proposal);
        conn->edge->under_way -= write->cost;
        pool_put(&conn->edge->write_pool, write);
    }
    conn->write_count = 0;
}

/* ---- proposing ------------------------------------------------------------------------------- */

struct intent {
    int32_t xid;
    int32_t op;
    uint16_t kind;
    struct zk_parts parts;
};

/* The last one may be of any size, else small ones could keep it waiting for ever; for that there
 * is room on all edges. */
static bool has_room(const struct zk_edge *edge)
{
    return edge->under_way < ZK_UNDER_WAY_MAX / node_edge_count(node_edge_node(edge->node));
}

/* The command is in edge->command. */
static enum zk_step propose(struct zk_conn *conn, const struct intent *intent)
{
    struct zk_edge *edge = conn->edge;
    const struct node_call call = {.principal = zk_principal(conn), .deadline = CLK_NEVER};
    uint32_t cost = (uint32_t)edge->command.len + ZK_WRITE_COST;
    if (!has_room(edge)) {
        zk_conn_starve(conn);
        return ZK_WAITS;
    }
    struct zk_write *write = pool_get(&edge->write_pool);
    CHECK(write != NULL);
    *write = (struct zk_write){.proposal = {.done = on_written},
                               .conn = conn,
                               .xid = intent->xid,
                               .op = intent->op,
                               .cost = cost,
                               .parts = intent->parts.count,
                               .odd_part = intent->parts.odd,
                               .has_long_path = intent->parts.has_long_path,
                               .since = loop_now(edge->loop)};
    enum err err =
        node_propose(edge->node, &call, intent->kind, buf_bytes(&edge->command), &write->proposal);
    if (err != ERR_OK) {
        pool_put(&edge->write_pool, write);
        if (err == ERR_FULL) {
            zk_conn_starve(conn);
            return ZK_WAITS;
        }
        zk_conn_fail(conn);
        return ZK_DONE;
    }
    list_push_back(&conn->writes, &write->link);
    conn->write_count++;
    edge->under_way += cost;
    metric_add(&edge->metrics.writes, 1);
    return ZK_DONE;
}

/* Into edge->command. */
static enum jute_error encode(struct zk_conn *conn, const struct jute_request *request,
                              struct zk_parts *ret_parts)
{
    struct zk_edge *edge = conn->edge;
    struct tree_id ids[ZK_IDS_MAX];
    struct tree_client client = zk_writing_client(conn, request, ids);
    struct tree_change_writer change;
    enum jute_error error = JUTE_OK;
    if (!zk_may_write(conn, request)) {
        return JUTE_NO_AUTH;
    }
    buf_clear(&edge->command);
    tree_change_begin(&change, &client, &edge->command);
    if (node_level(node_edge_node(edge->node)) >= TREE_BODY_NEWEST) {
        tree_change_newest(&change);
    }
    if (request->op == JUTE_MULTI) {
        error = zk_multi_add(conn, request->multi, &change, ret_parts);
    } else {
        struct tree_op op = zk_tree_op(edge, request);
        tree_change_add(&change, &op);
        zk_log_write_limits(conn, request, op.acl);
        ret_parts->has_long_path = request->path.len > TREE_PATH_MAX;
    }
    if (error != JUTE_OK) {
        return error;
    }
    /* A long path while the cluster still has a node that cannot keep it. */
    bool known = tree_change_end(&change) == ERR_OK &&
                 machine_level(node_config(node_edge_node(edge->node))->machine, TREE_CMD_CHANGE,
                               buf_bytes(&edge->command)) <= node_level(node_edge_node(edge->node));
    return known ? JUTE_OK : JUTE_BAD_ARGUMENTS;
}

/* What no command can say, or need not, is answered here, in its turn. */
static enum zk_step answer_now(struct zk_conn *conn, const struct intent *intent,
                               enum jute_error error)
{
    if (conn->write_count > 0) {
        return ZK_WAITS;
    }
    struct zk_reply reply = zk_reply_begin(conn, intent->xid, conn->told_zxid);
    if (error == JUTE_OK) {
        zk_multi_done(&reply.w, (struct bytes){NULL, 0});
    } else {
        zk_reply_error(&reply, error);
    }
    zk_reply_end(&reply);
    return ZK_DONE;
}

/* Ephemeral nodes go with their sessions, and nodes without data are small: locks go on. */
static bool part_adds_data(const struct jute_request *part)
{
    bool is_set = part->op == JUTE_SET_DATA;
    bool is_create = !is_set && part->op != JUTE_DELETE && part->op != JUTE_CHECK;
    bool is_ephemeral = part->number == JUTE_EPHEMERAL || part->number == JUTE_EPHEMERAL_SEQUENTIAL;
    return part->data.len > 0 && (is_set || (is_create && !is_ephemeral));
}

static bool adds_data(const struct jute_request *request)
{
    struct reader r = reader_of(request->multi);
    struct jute_request part;
    bool adds = request->op != JUTE_MULTI && part_adds_data(request);
    while (request->op == JUTE_MULTI && !adds && jute_multi_next(&r, &part) == ERR_OK) {
        adds = part_adds_data(&part);
    }
    return adds;
}

enum zk_step zk_write(struct zk_conn *conn, int32_t xid, const struct jute_request *request)
{
    if (conn->write_count >= ZK_PENDING_MAX) {
        return ZK_WAITS;
    }
    struct intent intent = {.xid = xid, .op = request->op, .kind = TREE_CMD_CHANGE};
    enum jute_error error = encode(conn, request, &intent.parts);
    if (error == JUTE_OK &&
        node_refuses_data(node_edge_node(conn->edge->node)) != NODE_LACKS_NOTHING &&
        adds_data(request)) {
        error = JUTE_QUOTA_EXCEEDED;
    }
    bool is_empty = request->op == JUTE_MULTI && intent.parts.count == 0;
    return error != JUTE_OK || is_empty ? answer_now(conn, &intent, error) : propose(conn, &intent);
}

enum zk_step zk_close_session(struct zk_conn *conn, int32_t xid)
{
    struct intent intent = {.xid = xid, .op = JUTE_CLOSE_SESSION};
    if (encode_end(conn, &intent.kind) != ERR_OK) {
        zk_conn_fail(conn);
        return ZK_DONE;
    }
    enum zk_step step = propose(conn, &intent);
    conn->closes = step == ZK_DONE;
    return step;
}
