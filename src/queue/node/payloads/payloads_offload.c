/* Lets a node with a nearly full disk leave buffered messages to other nodes (ADR 0115).
 *
 * Such a node keeps its Raft log and applies it. It *offloads* a group while the group's other
 * voters include a quorum that stores messages: the controller thread repeatedly requests their
 * confirmation of the locally applied index, and confirmed messages leave the tail without being
 * written. The replica is then incomplete, and the repair fetches the messages when there is space.
 * The decision is in offload.h. */
#include "level/level.h"
#include "mutex/mutex.h"
#include "payloads/payloads_priv.h"

/* A group that this node offloads. The list, `group` and `period` are guarded by payloads->lock;
 * the controller thread is their only writer, and owns the other fields. */
struct group_skipping_disk_writes {
    struct list link;
    raft_group_id group;
    struct offload_period period;
    struct offload_voters voters; /* of this tick */
    bool is_current;              /* the group qualified in this tick */
};

static struct group_skipping_disk_writes *find_offloaded_group(struct payloads *payloads,
                                                               raft_group_id group)
{
    LIST_FOREACH_ENTRY (struct group_skipping_disk_writes, offloaded, &payloads->offloaded, link) {
        if (offloaded->group == group) {
            return offloaded;
        }
    }
    return NULL;
}

const struct offload_period *payloads_offload_period(struct payloads *payloads, raft_group_id group)
{
    const struct group_skipping_disk_writes *offloaded = find_offloaded_group(payloads, group);
    return offloaded != NULL ? &offloaded->period : NULL;
}

void payloads_on_peer_confirmed_index(struct payloads *payloads, raft_node_id from,
                                      raft_group_id group, struct offload_request request)
{
    struct group_skipping_disk_writes *offloaded = find_offloaded_group(payloads, group);
    if (offloaded != NULL) {
        mutex_lock(&payloads->lock);
        offload_record_confirmation(&offloaded->period, from, request);
        mutex_unlock(&payloads->lock);
    }
}

/* Returns the index 0 if the state cannot be read. The next tick then retries. */
static struct offload_position read_applied_position(struct payloads *payloads, raft_group_id group)
{
    struct offload_position position = {0};
    struct store_reader *view = NULL;
    if (store_reader_new(payloads->store, &view) != ERR_OK) {
        return position;
    }
    if (store_read_begin(view) == ERR_OK) {
        struct table_txn txn;
        raft_index applied = 0;
        store_read_tables(view, group, &txn);
        position.index = table_applied(&txn, &applied) == ERR_OK ? applied : 0;
        position.transaction = store_read_number(view);
        store_read_end(view);
    }
    store_reader_free(view);
    return position;
}

static void request_confirmations(struct payloads *payloads,
                                  struct group_skipping_disk_writes *offloaded)
{
    const struct offload_position applied = read_applied_position(payloads, offloaded->group);
    const struct offload_voters *voters = &offloaded->voters;
    struct offload_request request;
    mutex_lock(&payloads->lock);
    const bool is_needed = offload_start_round(&offloaded->period, voters, applied, &request);
    mutex_unlock(&payloads->lock);
    for (uint32_t i = 0; is_needed && i < voters->storing_count; i++) {
        payloads_send_replica_check_msg(payloads, voters->storing[i], PAYLOADS_MSG_IS_COMPLETE,
                                        offloaded->group, request);
    }
}

static enum err offload_group_if_peers_store_it(void *context, const struct group *group)
{
    struct payloads *payloads = context;
    raft_node_id all[GROUP_MEMBERS_MAX];
    struct offload_voters voters = {.total = group_list_voters(group, all)};
    for (uint32_t i = 0; i < voters.total; i++) {
        if (all[i] != node_config(payloads->node)->id &&
            node_stores_messages(payloads->node, all[i])) {
            voters.storing[voters.storing_count++] = all[i];
        }
    }
    if (!offload_is_possible(&voters)) {
        return ERR_OK;
    }
    struct group_skipping_disk_writes *offloaded = find_offloaded_group(payloads, group->id);
    if (offloaded == NULL) {
        struct rnd *rnd = loop_rnd(node_edge_loop(node_duties(payloads->node)));
        offloaded = mem_alloc(sizeof(*offloaded));
        offloaded->group = group->id;
        /* A counter would repeat the tags of the previous process. */
        offloaded->period.tag = rnd_u64(rnd) | 1;
        mutex_lock(&payloads->lock);
        list_push_back(&payloads->offloaded, &offloaded->link);
        mutex_unlock(&payloads->lock);
    }
    offloaded->voters = voters;
    offloaded->is_current = true;
    return ERR_OK;
}

static enum err choose_groups_to_offload(void *context, struct table_txn *txn)
{
    return group_each(txn, offload_group_if_peers_store_it, context);
}

static void stop_offloading_group(struct payloads *payloads,
                                  struct group_skipping_disk_writes *offloaded)
{
    mutex_lock(&payloads->lock);
    list_remove(&offloaded->link);
    mutex_unlock(&payloads->lock);
    mem_free(offloaded);
}

void payloads_offload_tick(struct payloads *payloads)
{
    const bool is_known =
        payloads->is_disk_low && node_level(payloads->node) >= LEVEL_FOURTH &&
        node_peek(node_duties(payloads->node), 0, choose_groups_to_offload, payloads) == ERR_OK;
    LIST_FOREACH_ENTRY_SAFE (struct group_skipping_disk_writes, offloaded, &payloads->offloaded,
                             link) {
        if (is_known && offloaded->is_current) {
            offloaded->is_current = false;
            request_confirmations(payloads, offloaded);
        } else {
            stop_offloading_group(payloads, offloaded);
        }
    }
}

void payloads_offload_stop(struct payloads *payloads)
{
    LIST_FOREACH_ENTRY_SAFE (struct group_skipping_disk_writes, offloaded, &payloads->offloaded,
                             link) {
        stop_offloading_group(payloads, offloaded);
    }
}
