/* The node /zookeeper/config: where each member serves ZooKeeper's clients.
 *
 * Source: QuorumVerifier.toString of ZooKeeper 3.8, as clients read it that follow the ensemble.
 * They go where it sends them and nowhere else, so it says nothing until every member's operator
 * has given an address. It is a node of the tree as any other: watches, zxids and what a client
 * has missed work as always. */
#include "member/member.h"
#include "sessions/sessions_priv.h"
#include "tree/tree.h"

enum {
    LINES_MAX = 256 * 1024
};

#define PATH BYTES_LITERAL("/zookeeper/config")

struct look {
    struct node_reading reading;
    struct buf lines; /* then the version */
    bool complete;
    bool differs;
};

/* Election has no port of its own here; clients want the number to differ from that before it. */
static enum err add_member(void *context, const struct member *member)
{
    struct look *look = context;
    if (member->state == MEMBER_LEFT || member->boot_count == 0) {
        return ERR_OK;
    }
    look->complete = look->complete && member->zookeeper_address.len > 0;
    return buf_printf(&look->lines, "server.%u=%.*s:0:%s;%.*s\n", member->node,
                      BYTES_PRINT(member->peer_address),
                      member->wish == MEMBER_WORKER ? "observer" : "participant",
                      BYTES_PRINT(member->zookeeper_address));
}

static enum err compare(struct look *look, struct table_txn *txn)
{
    const struct bytes version = BYTES_LITERAL("version=");
    struct tree_node node;
    uint64_t index = 0;
    enum err err = member_each(txn, add_member, look);
    if (err == ERR_OK) {
        err = tree_get(txn, PATH, &node);
    }
    if (err != ERR_OK || !look->complete || look->lines.len == 0) {
        buf_clear(&look->lines);
        look->differs = err == ERR_OK && node.data.len > 0;
        return err;
    }
    struct bytes lines = buf_bytes(&look->lines);
    look->differs = !bytes_has_prefix(node.data, lines) ||
                    !bytes_has_prefix(bytes_from(node.data, lines.len), version);
    err = member_index(txn, &index);
    return err == ERR_OK ? buf_printf(&look->lines, "version=%llx", (unsigned long long)index)
                         : err;
}

static void on_snapshot(struct node_reading *reading, enum err err,
                        const struct node_snapshot *snapshot)
{
    struct look *look = CONTAINER_OF(reading, struct look, reading);
    if (err != ERR_OK || compare(look, snapshot->txn) != ERR_OK) {
        look->differs = false; /* the next look comes soon */
    }
}

static void on_set(struct node_proposal *proposal, enum err err, const struct node_result *result)
{
    (void)err;
    (void)result;
    CONTAINER_OF(proposal, struct sessions_config, proposal)->busy = false;
}

static void propose(struct sessions_config *config, struct bytes text)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:sessions")};
    const struct tree_id super = {BYTES_LITERAL("super"), BYTES_LITERAL("")};
    const struct tree_client client = {.id_count = 1, .ids = &super};
    const struct tree_op op = {
        .kind = TREE_OP_SET, .path = PATH, .data = text, .version = -1 /* any */};
    struct tree_change_writer change;
    struct buf command;
    buf_init(&command, LINES_MAX * 2);
    tree_change_begin(&change, &client, &command);
    tree_change_add(&change, &op);
    config->proposal.done = on_set;
    config->busy = tree_change_end(&change) == ERR_OK &&
                   node_propose(config->edge, &call, TREE_CMD_CHANGE, buf_bytes(&command),
                                &config->proposal) == ERR_OK;
    buf_done(&command);
}

void sessions_config_tick(struct sessions_config *config)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:sessions")};
    struct look look = {.reading = {.done = on_snapshot}, .complete = true};
    if (config->busy) {
        return;
    }
    buf_init(&look.lines, LINES_MAX);
    enum err err = node_read(config->edge, &call, NODE_STALE, &look.reading);
    CHECK(err == ERR_OK); /* a stale one has called back */
    if (look.differs) {
        propose(config, buf_bytes(&look.lines));
    }
    buf_done(&look.lines);
}

void sessions_config_close(struct sessions_config *config)
{
    if (config->busy) {
        node_propose_cancel(config->edge, &config->proposal);
    }
}
