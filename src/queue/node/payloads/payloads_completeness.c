/* Tracks which replicas have all their messages. The controller threads of the nodes exchange these
 * little-endian messages on the LANES_PAYLOAD lane:
 *
 *   3 is whole?    group u32 | index u64
 *   4 whole        group u32 | index u64; there is no negative response
 *   5 incomplete   u32 count of the sender's incomplete replicas; starts at 0 on each connection */
#include "payloads/payloads_priv.h"

enum {
    WHOLE_BYTES = 1 + 4 + 8,
    INCOMPLETE_BYTES = 1 + 4
};

struct question {
    struct map_node by_name;
    struct list link;
    raft_node_id node;
    raft_group_id group;
    raft_index whole_at; /* Raft index from the node's response; 0 if there is no response */
    bool is_new;         /* the request was sent in the current round */
};

static bool say_to_controller_thread(struct payloads *payloads, raft_node_id to, struct bytes body)
{
    return lanes_send(node_lanes(node_duties(payloads->node)),
                      (struct lanes_at){to, LANES_CONTROLLER_THREAD}, LANES_PAYLOAD,
                      body) == ERR_OK;
}

/* ---- this node's replicas -------------------------------------------------------------------- */

static enum err get_applied_index(void *context, struct table_txn *txn)
{
    return table_applied(txn, context);
}

/* Returns ERR_NOT_FOUND if the group has applied the Raft index in `context` and has no streams.
 * Rows that are being loaded from a snapshot report index 0, and yield ERR_INCOMPLETE. */
static enum err find_any_stream(void *context, struct table_txn *txn)
{
    const raft_index *index = context;
    raft_index applied = 0;
    enum err err = table_applied(txn, &applied);
    return err == ERR_OK && applied >= *index ? payloads_rows_any(txn) : ERR_INCOMPLETE;
}

bool payloads_are_none(struct node_edge *controller_thread, raft_group_id group, raft_index index)
{
    return node_peek(controller_thread, group, find_any_stream, &index) == ERR_NOT_FOUND;
}

/* True if the local replica has applied `index` and lacks no message that another replica has. The
 * index must be checked first, because a replica is marked as possibly incomplete before a
 * snapshot's rows become visible. */
static bool is_whole_here(struct payloads_edge *at, raft_group_id group, raft_index index)
{
    raft_index applied = 0;
    return node_peek(at->edge, group, get_applied_index, &applied) == ERR_OK && applied >= index &&
           payloads_is_whole(at->payloads, group, true);
}

/* ---- requests to other nodes ----------------------------------------------------------------- */

static uint64_t question_hash(const struct question *question)
{
    return hash_u64((uint64_t)question->node << 32 | question->group);
}

static bool question_is(const struct map_node *node, const void *key)
{
    const struct question *question = CONTAINER_OF_CONST(node, struct question, by_name);
    const struct question *name = key;
    return question->node == name->node && question->group == name->group;
}

static struct question *question_find(struct payloads *payloads, raft_node_id node,
                                      raft_group_id group)
{
    const struct question name = {.node = node, .group = group};
    struct map_node *found =
        map_find(&payloads->questions, question_hash(&name), question_is, &name);
    return found == NULL ? NULL : CONTAINER_OF(found, struct question, by_name);
}

static void question_free(struct payloads *payloads, struct question *question)
{
    map_remove(&payloads->questions, &question->by_name);
    list_remove(&question->link);
    mem_free(question);
}

/* Sends a completeness request or response. Send errors are ignored, because the request is
 * repeated. */
static void say_whole(struct payloads *payloads, raft_node_id to, enum payloads_say what,
                      raft_group_id group, raft_index index)
{
    uint8_t body[WHOLE_BYTES] = {(uint8_t)what};
    put_u32(body + 1, group);
    put_u64(body + 5, index);
    (void)say_to_controller_thread(payloads, to, bytes_of(body, sizeof(body)));
}

bool payloads_are_at(struct node_edge *controller_thread, raft_node_id node, raft_group_id group,
                     raft_index index)
{
    struct payloads_edge *at = payloads_of(controller_thread);
    struct payloads *payloads = at->payloads;
    CHECK(index > 0);
    if (node == node_config(payloads->node)->id) {
        return is_whole_here(at, group, index);
    }
    struct question *question = question_find(payloads, node, group);
    if (question == NULL) {
        question = mem_alloc(sizeof(*question));
        *question = (struct question){.node = node, .group = group};
        map_insert(&payloads->questions, &question->by_name, question_hash(question));
        list_push_back(&payloads->question_list, &question->link);
    }
    bool whole = question->whole_at >= index;
    question->whole_at = 0;
    question->is_new = true;
    say_whole(payloads, node, PAYLOADS_SAY_IS_WHOLE, group, index);
    return whole;
}

void payloads_end_round(struct node_edge *controller_thread)
{
    struct payloads *payloads = payloads_of(controller_thread)->payloads;
    LIST_FOREACH_ENTRY_SAFE (struct question, question, &payloads->question_list, link) {
        if (question->is_new) {
            question->is_new = false;
        } else {
            question_free(payloads, question);
        }
    }
}

/* ---- messages from other nodes --------------------------------------------------------------- */

void payloads_whole_heard(struct payloads_edge *controller_thread, raft_node_id from, uint8_t what,
                          struct reader *r)
{
    struct payloads *payloads = controller_thread->payloads;
    if (what == PAYLOADS_SAY_INCOMPLETE) {
        payloads->incomplete[from] = read_u32(r);
        return;
    }
    raft_group_id group = read_u32(r);
    raft_index index = read_u64(r);
    if (!reader_ok(r) || group < GROUP_FIRST_ID) {
        return;
    }
    struct question *question = question_find(payloads, from, group);
    if (what == PAYLOADS_SAY_WHOLE && question != NULL) {
        question->whole_at = index;
    } else if (what == PAYLOADS_SAY_IS_WHOLE && is_whole_here(controller_thread, group, index)) {
        say_whole(payloads, from, PAYLOADS_SAY_WHOLE, group, index);
    }
}

void payloads_whole_forget(struct payloads *payloads, raft_node_id node)
{
    payloads->incomplete[node] = 0;
    payloads->told[node] = 0;
    LIST_FOREACH_SAFE (link, after, &payloads->question_list) {
        if (CONTAINER_OF(link, struct question, link)->node == node) {
            question_free(payloads, CONTAINER_OF(link, struct question, link));
        }
    }
}

static enum err count_streams(void *context, struct table_txn *txn)
{
    return stream_entry_count(txn, 0, context);
}

/* Reports 0 if the cluster has no streams, because no message can be missing then. */
void payloads_whole_tell(struct payloads *payloads, uint32_t incomplete)
{
    uint32_t streams = 0;
    if (incomplete > 0 &&
        node_peek(node_duties(payloads->node), 0, count_streams, &streams) == ERR_OK &&
        streams == 0) {
        incomplete = 0;
    }
    raft_node_id self = node_config(payloads->node)->id;
    uint8_t body[INCOMPLETE_BYTES] = {PAYLOADS_SAY_INCOMPLETE};
    put_u32(body + 1, incomplete);
    payloads->incomplete[self] = incomplete;
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        if (node != self && payloads->told[node] != incomplete &&
            say_to_controller_thread(payloads, node, bytes_of(body, sizeof(body)))) {
            payloads->told[node] = incomplete;
        }
    }
}

uint32_t payloads_incomplete(const struct node *node, raft_node_id of)
{
    return of <= NODE_ID_MAX ? node_payloads(node)->incomplete[of] : 0;
}

void payloads_whole_stop(struct payloads *payloads)
{
    LIST_FOREACH_SAFE (link, after, &payloads->question_list) {
        question_free(payloads, CONTAINER_OF(link, struct question, link));
    }
    map_done(&payloads->questions);
}
