/* Chooses the data Raft group for a new JetStream stream (ADR 0009).
 *
 * All streams of a group share its replica count (its size). Among the groups of the right size,
 * the group with the fewest streams is chosen. An empty group is resized if no group has the right
 * size, or if there are fewer such groups than nodes and each has a stream. This takes the last of
 * at least two empty groups, because a stream of the default size may be about to use the first. If
 * no group fits and none can be resized, a new group is created.
 *
 * Of the streams NAME and NAME-dead, the later one joins the group of the other, and that group
 * grows if necessary. */
#include "jetstream_runtime/js_edge.h"

#include "jetstream_runtime/js_suspend.h"
#include "setting/setting.h"

struct stream_group_search {
    struct js_thread_state *edge;
    uint32_t size;
    uint32_t sized;   /* number of groups that have the wanted size */
    uint32_t forming; /* groups that are still forming, or resizing to the wanted size */
    raft_group_id best;
    uint32_t best_streams;
    uint32_t empties; /* number of empty groups of the default size */
    raft_group_id last_empty;
    struct table_txn *txn;
};

uint32_t js_effective_replicas(const struct js_thread_state *edge, uint32_t requested)
{
    uint32_t least = (uint32_t)edge->directory.min_replicas;
    return (requested > least ? requested : least) | 1;
}

uint32_t js_group_target_replicas(const struct js_thread_state *edge, const struct group *row)
{
    uint32_t size = row->size != 0 ? row->size : (uint32_t)edge->directory.group_replicas;
    return (size - 1) | 1;
}

/* True if the group has at least `size` voters, or as many as the cluster allows. For a size of 1
 * it must have exactly one voter. */
static bool has_enough_voters(const struct js_thread_state *edge, const struct group *row,
                              uint32_t size)
{
    uint32_t most = (edge->directory.members - 1) | 1;
    uint32_t voters = 0;
    for (uint32_t i = 0; i < row->seen.member_count; i++) {
        voters += row->seen.members[i].role == RAFT_VOTER;
    }
    return voters >= (size < most ? size : most) && (size > 1 || voters == 1);
}

static enum err evaluate_group_for_placement(void *context, const struct group *row)
{
    struct stream_group_search *placement = context;
    struct js_thread_state *edge = placement->edge;
    uint32_t size = js_group_target_replicas(edge, row);
    uint32_t streams = 0;
    /* A larger group also fits if its size is the default that the operator set for all groups. */
    bool fits = size == placement->size ||
                (row->size == 0 && size > placement->size && placement->size > 1);
    if (row->state != GROUP_SERVING || (fits && !has_enough_voters(edge, row, size))) {
        placement->forming++;
        return ERR_OK;
    }
    if (!js_group_has_reachable_quorum(edge, row)) {
        return ERR_OK;
    }
    enum err err = stream_directory_count(placement->txn, row->id, &streams);
    placement->sized += fits;
    if (fits && (placement->best == 0 || streams < placement->best_streams)) {
        placement->best = row->id;
        placement->best_streams = streams;
    } else if (!fits && streams == 0 && row->size == 0) {
        placement->empties++;
        placement->last_empty = row->id;
    }
    return err;
}

static enum err place_in_best_group(struct js_thread_state *edge, struct table_txn *txn,
                                    uint32_t size, raft_group_id *ret_group)
{
    struct stream_group_search placement = {.edge = edge, .size = size, .txn = txn};
    raft_group_id next = 0;
    uint32_t count = 0;
    uint64_t wanted = 0;
    TRY(group_each(txn, evaluate_group_for_placement, &placement));
    TRY(group_numbers(txn, &next, &count));
    TRY(setting_u64(txn, SETTING_GROUPS, &wanted));
    bool needs_one = placement.best == 0 ||
                     (placement.best_streams > 0 && placement.sized < edge->directory.members);
    if (needs_one && placement.forming == 0 && placement.empties > 1) {
        js_command_propose_no_wait(edge, GROUP_CMD_SIZE,
                                   group_size_encode(placement.last_empty, placement.size,
                                                     js_cleared_scratch_buffer(edge)));
    } else if (placement.best == 0 && placement.forming == 0 && wanted <= count &&
               edge->directory.added_to != next) {
        /* request the group only once, however many requests wait for it */
        edge->directory.added_to = next;
        js_command_propose_no_wait(edge, GROUP_CMD_ADD,
                                   group_add_encode(1, js_cleared_scratch_buffer(edge)));
    }
    if (placement.best == 0) {
        return ERR_NOT_FOUND;
    }
    *ret_group = placement.best;
    return ERR_OK;
}

enum err js_place_stream(struct js_thread_state *edge, struct table_txn *txn,
                         const struct stream_config *config, raft_group_id *ret_group)
{
    uint32_t size = js_effective_replicas(edge, config->replicas);
    struct group row;
    enum err err = stream_dead_letter_group(txn, config->name, &row);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? place_in_best_group(edge, txn, size, ret_group) : err;
    }
    if (size > js_group_target_replicas(edge, &row)) {
        js_command_propose_no_wait(
            edge, GROUP_CMD_SIZE, group_size_encode(row.id, size, js_cleared_scratch_buffer(edge)));
        return ERR_NOT_FOUND;
    }
    if (!js_group_has_reachable_quorum(edge, &row) ||
        (size > 1 && !has_enough_voters(edge, &row, size))) {
        return ERR_NOT_FOUND;
    }
    *ret_group = row.id;
    return ERR_OK;
}
