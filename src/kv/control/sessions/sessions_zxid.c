/* Makes a cluster's zxids (ZooKeeper transaction IDs) start above any zxid that an earlier cluster
 * can have issued.
 *
 * A ZooKeeper client sends the highest zxid that it has seen, and a server accepts the client only
 * if its own zxid is at least as high (ZooKeeperServer.processConnectRequest). When a cluster is
 * recreated, its log starts at 1 again, so such clients would be locked out forever. Therefore the
 * first leader raises the cluster's zxids to the current time in microseconds. No earlier cluster
 * can have made a million changes per second over its whole life. */
#include "sessions/sessions_priv.h"
#include "tree/tree.h"

enum {
    COMMAND_MAX = 64
};

struct zxid_already_raised_query {
    struct node_reading reading;
    bool raised; /* the zxids are already raised, or the read failed */
};

static void read_whether_zxid_is_raised(struct node_reading *reading, enum err err,
                                        const struct node_snapshot *snapshot)
{
    struct zxid_already_raised_query *check =
        CONTAINER_OF(reading, struct zxid_already_raised_query, reading);
    uint64_t zxid = 0;
    if (err == ERR_OK && tree_zxid(snapshot->txn, snapshot->index, &zxid) == ERR_OK) {
        check->raised = zxid > snapshot->index;
    }
}

static void on_zxid_proposal_done(struct node_proposal *proposal, enum err err,
                                  const struct node_result *result)
{
    (void)err; /* the next tick checks the outcome */
    (void)result;
    CONTAINER_OF(proposal, struct sessions_zxid_raiser, proposal)->busy = false;
}

void sessions_zxid_tick(struct sessions_zxid_raiser *zxid)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:sessions")};
    struct zxid_already_raised_query check = {.reading = {.done = read_whether_zxid_is_raised},
                                              .raised = true};
    if (zxid->busy || zxid->done) {
        return;
    }
    /* a stale read has already invoked its callback */
    CHECK_OK(node_read(zxid->edge, &call, NODE_STALE, &check.reading));
    zxid->done = check.raised;
    if (check.raised) {
        return;
    }
    struct buf command;
    buf_init(&command, COMMAND_MAX);
    zxid->proposal.done = on_zxid_proposal_done;
    zxid->busy =
        tree_seen_encode(loop_wall_ms(node_edge_loop(zxid->edge)) * 1000, &command) == ERR_OK &&
        node_propose(zxid->edge, &call, TREE_CMD_SEEN, buf_bytes(&command), &zxid->proposal) ==
            ERR_OK;
    buf_done(&command);
}

void sessions_zxid_close(struct sessions_zxid_raiser *zxid)
{
    if (zxid->busy) {
        node_propose_cancel(zxid->edge, &zxid->proposal);
    }
}
