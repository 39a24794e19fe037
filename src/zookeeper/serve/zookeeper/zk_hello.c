/* How a connection gets its session: a new one, or the one that its client had elsewhere.
 *
 * Both are an entry of the log, and this node has applied it when it answers: it shows all that the
 * client can have seen in this cluster. Whoever has seen more comes from another world, and is
 * refused as ZooKeeper does it: without an answer, and before anything is logged, as such clients
 * try for ever.
 *
 * Without contact to the cluster nothing can be logged. A client that will do with reading gets a
 * session that only this connection knows, or keeps the one that it had.
 *
 * The hello outlives its connection: a session whose client has gone meanwhile gets its lease. */
#include "process/process.h"
#include "zookeeper/zk_priv.h"

#define READER_IDS (UINT64_C(0xff) << 56)
#define YOUNG_LOOK CLK_MS(5)

struct zk_hello {
    struct node_proposal proposal;
    struct list link; /* in edge->hellos, until it is done */
    struct loop_timer grown;
    struct zk_edge *edge;
    struct zk_conn *conn; /* NULL: it has gone */
    struct session session;
    uint64_t last_zxid;
    bool has_read_only;
    bool reopened;
    bool read_only;
    bool done;
};

/* The session has ended, or the client knows its secret wrongly: both look the same to it. */
static void refuse(struct zk_conn *conn, bool has_read_only)
{
    struct writer w = writer_of(zk_conn_out(conn));
    jute_write_connected(&w, &(struct jute_connected){.has_read_only = has_read_only});
    zk_conn_end(conn);
}

static uint32_t negotiate(const struct zookeeper_limits *limits, int32_t asked_ms)
{
    uint32_t min = limits->tick_ms * ZK_TICKS_MIN;
    uint32_t max = limits->tick_ms * ZK_TICKS_MAX;
    uint32_t wanted = asked_ms < 0 ? 0 : (uint32_t)asked_ms;
    return wanted < min ? min : wanted > max ? max : wanted;
}

static void made(struct zk_hello *hello, const struct node_result *result)
{
    if (hello->reopened) {
        hello->session.epoch = result->verdict.value;
    } else {
        hello->session.id = result->verdict.value;
        hello->session.epoch = result->index;
    }
    zk_session_hold(hello->edge, &hello->session, hello->conn);
}

static void on_done(struct node_proposal *proposal, enum err err, const struct node_result *result)
{
    struct zk_hello *hello = CONTAINER_OF(proposal, struct zk_hello, proposal);
    struct zk_conn *conn = hello->conn;
    list_remove(&hello->link);
    hello->done = true;
    bool known = err == ERR_OK && !result->duplicate;
    if (known && result->verdict.err == ERR_OK) {
        made(hello, result);
    } else if (conn != NULL && known) {
        refuse(conn, hello->has_read_only);
    } else if (conn != NULL) {
        zk_conn_fail(conn);
    }
    if (conn == NULL) {
        mem_free(hello);
        return;
    }
    zk_conn_wake(conn);
}

static void propose(struct zk_hello *hello)
{
    const struct node_call call = {.principal = BYTES_LITERAL("anonymous")};
    struct zk_edge *edge = hello->edge;
    uint16_t kind = hello->reopened ? SESSION_CMD_ATTACH : SESSION_CMD_OPEN;
    buf_clear(&edge->command);
    enum err err = hello->reopened ? session_attach_encode(&hello->session, &edge->command)
                                   : session_open_encode(&hello->session, &edge->command);
    if (err == ERR_OK) {
        err = node_propose(edge->node, &call, kind, buf_bytes(&edge->command), &hello->proposal);
    }
    if (err == ERR_OK) {
        list_push_back(&edge->hellos, &hello->link);
    } else {
        zk_conn_fail(hello->conn);
    }
}

static void on_fresh(struct node_reading *reading, enum err err,
                     const struct node_snapshot *snapshot)
{
    struct zk_conn *conn = CONTAINER_OF(reading, struct zk_conn, reading);
    uint64_t zxid = 0;
    conn->reading_on = false;
    if (err == ERR_OK && zk_snapshot_zxid(conn->edge, snapshot, &zxid) == ERR_OK &&
        zxid >= conn->hello->last_zxid) {
        propose(conn->hello);
    } else {
        zk_conn_fail(conn);
    }
}

/* The client has seen more than this edge: this node may be behind, so the cluster is asked. A
 * fresh snapshot shows all that any client was told. */
static void ask_first(struct zk_conn *conn)
{
    const struct node_call call = {.principal = BYTES_LITERAL("anonymous")};
    conn->reading = (struct node_reading){.done = on_fresh};
    if (node_read(conn->edge->node, &call, NODE_CONSISTENT, &conn->reading) == ERR_OK) {
        conn->reading_on = true;
    } else {
        zk_conn_fail(conn);
    }
}

void zk_hello_frame(struct zk_conn *conn, struct bytes frame)
{
    struct zk_edge *edge = conn->edge;
    struct jute_connect connect;
    if (jute_connect_read(frame, &connect) != ERR_OK || (edge->alone && !connect.read_only)) {
        zk_conn_fail(conn);
        return;
    }
    if (connect.session != 0 && connect.password.len != SESSION_SECRET_BYTES) {
        refuse(conn, connect.has_read_only);
        return;
    }
    struct zk_hello *hello = mem_alloc(sizeof(*hello));
    *hello = (struct zk_hello){.proposal = {.done = on_done},
                               .edge = edge,
                               .conn = conn,
                               .last_zxid = (uint64_t)connect.last_zxid,
                               .has_read_only = connect.has_read_only,
                               .reopened = connect.session != 0,
                               .read_only = edge->alone};
    hello->session = (struct session){.id = (uint64_t)connect.session,
                                      .node = node_config(node_edge_node(edge->node))->id,
                                      .timeout_ms = negotiate(edge->limits, connect.timeout_ms)};
    if (hello->reopened) {
        memcpy(hello->session.secret, connect.password.data, SESSION_SECRET_BYTES);
    } else {
        process_random(hello->session.secret, SESSION_SECRET_BYTES);
    }
    list_init(&hello->link);
    conn->hello = hello;
    conn->state = ZK_OPENING;
    if (hello->read_only) {
        hello->done = true;
        zk_conn_wake(conn);
    } else if (hello->last_zxid > edge->seen_zxid) {
        ask_first(conn);
    } else {
        propose(hello);
    }
}

void zk_hellos_drop(struct zk_edge *edge)
{
    struct list *link = NULL;
    while ((link = list_pop_front(&edge->hellos)) != NULL) {
        struct zk_hello *hello = CONTAINER_OF(link, struct zk_hello, link);
        node_propose_cancel(edge->node, &hello->proposal);
        mem_free(hello);
    }
}

void zk_hello_leave(struct zk_conn *conn)
{
    struct zk_hello *hello = conn->hello;
    conn->hello = NULL;
    if (hello == NULL) {
        return;
    }
    if (list_linked(&hello->link)) {
        hello->conn = NULL;
        return;
    }
    loop_timer_cancel(conn->edge->loop, &hello->grown);
    mem_free(hello);
}

/* ---- the answer ------------------------------------------------------------------------------ */

struct welcome {
    struct node_reading reading;
    struct zk_conn *conn;
};

/* As far as this node knows, it is the client's session; a new one has an id that no node gives. */
static bool admit_reader(struct zk_hello *hello, struct table_txn *txn)
{
    struct session *session = &hello->session;
    struct session row;
    if (!hello->reopened) {
        process_random(&session->id, sizeof(session->id));
        session->id |= READER_IDS;
        return true;
    }
    return session_get(txn, session->id, &row) == ERR_OK &&
           memcmp(row.secret, session->secret, sizeof(row.secret)) == 0;
}

static void answer(struct zk_conn *conn, uint64_t zxid)
{
    const struct zk_hello *hello = conn->hello;
    if (zxid < hello->last_zxid) {
        zk_conn_fail(conn);
        return;
    }
    struct jute_connected connected = {.timeout_ms = (int32_t)hello->session.timeout_ms,
                                       .session = hello->session.id,
                                       .read_only = hello->read_only,
                                       .has_read_only = hello->has_read_only};
    memcpy(connected.password, hello->session.secret, sizeof(connected.password));
    struct writer w = writer_of(zk_conn_out(conn));
    jute_write_connected(&w, &connected);
    conn->read_only = hello->read_only;
    zk_hello_leave(conn);
    loop_timer_cancel(conn->edge->loop, &conn->timer);
    conn->told_zxid = zxid;
    conn->state = ZK_SERVING;
}

static void on_snapshot(struct node_reading *reading, enum err err,
                        const struct node_snapshot *snapshot)
{
    struct zk_conn *conn = CONTAINER_OF(reading, struct welcome, reading)->conn;
    uint64_t zxid = 0;
    node_deliver_changes(conn->edge->node, snapshot); /* the session may have ended or moved */
    if (err == ERR_FULL) {
        zk_conn_starve(conn);
    } else if (err != ERR_OK || zk_snapshot_zxid(conn->edge, snapshot, &zxid) != ERR_OK) {
        zk_conn_fail(conn);
    } else if (conn->hello->read_only && !admit_reader(conn->hello, snapshot->txn)) {
        refuse(conn, conn->hello->has_read_only);
    } else if (!conn->failed) {
        answer(conn, zxid);
    }
}

static void on_grown(struct loop_timer *timer)
{
    zk_conn_wake(CONTAINER_OF(timer, struct zk_hello, grown)->conn);
}

void zk_hello_finish(struct zk_conn *conn)
{
    struct loop *loop = conn->edge->loop;
    if (!conn->hello->done) {
        return;
    }
    if (node_is_young(node_edge_node(conn->edge->node)) && !conn->hello->read_only) {
        loop_timer_set(loop, &conn->hello->grown, loop_now(loop) + YOUNG_LOOK, on_grown);
        return;
    }
    const struct node_call call = {.principal = BYTES_LITERAL("anonymous")};
    struct welcome welcome = {.reading = {.done = on_snapshot}, .conn = conn};
    enum err err = node_read(conn->edge->node, &call, NODE_STALE, &welcome.reading);
    CHECK(err == ERR_OK); /* a stale one has called back */
}
