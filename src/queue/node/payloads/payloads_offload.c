/* Decides which buffered messages a node with a nearly full disk need not write (ADR 0115).
 *
 * Such a node keeps its Raft log and applies it. It *offloads* a group while the group's other
 * voters include a quorum that stores messages: the controller thread repeatedly requests their
 * confirmation of the locally applied index, and confirmed messages leave the tail without being
 * written. The replica is then incomplete, and the repair fetches the messages when there is space.
 *
 * Invariants:
 *   1. A message is skipped only after a quorum of the voters, without this node, has confirmed it.
 *   2. A node confirms nothing for a group that it offloads, so two nodes never rely on each
 *      other's copy. */
#include "level/level.h"
#include "mutex/mutex.h"
#include "payloads/payloads_priv.h"

/* A group that this node offloads. The list, `group` and `confirmed_transaction` are guarded by
 * payloads->lock; the controller thread is their only writer, and owns the other fields. */
struct group_skipping_disk_writes {
    struct list link;
    raft_group_id group;
    uint64_t confirmed_transaction; /* messages of store transactions up to this one are safe */
    raft_index confirmed_index;
    raft_index index;     /* the applied index to be confirmed; 0 if there is none */
    uint64_t transaction; /* a store transaction after which the group had applied `index` */
    raft_node_id awaited[GROUP_MEMBERS_MAX]; /* the voters of this tick; 0 once one has confirmed */
    uint32_t awaited_count;
    uint32_t needed; /* confirmations that are still missing in this tick */
    bool is_current; /* the group qualified in this tick */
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

bool payloads_is_offloaded(struct payloads *payloads, raft_group_id group)
{
    return find_offloaded_group(payloads, group) != NULL;
}

bool payloads_offload_confirmed_txn(struct payloads *payloads, raft_group_id group,
                                    uint64_t *ret_transaction)
{
    const struct group_skipping_disk_writes *offloaded = find_offloaded_group(payloads, group);
    if (offloaded != NULL) {
        *ret_transaction = offloaded->confirmed_transaction;
    }
    return offloaded != NULL;
}

static void mark_index_confirmed_by_peers(struct payloads *payloads,
                                          struct group_skipping_disk_writes *offloaded)
{
    mutex_lock(&payloads->lock);
    offloaded->confirmed_transaction = offloaded->transaction;
    mutex_unlock(&payloads->lock);
    offloaded->confirmed_index = offloaded->index;
    offloaded->index = 0;
}

void payloads_offload_confirm(struct payloads *payloads, raft_node_id from, raft_group_id group,
                              raft_index index)
{
    struct group_skipping_disk_writes *offloaded = find_offloaded_group(payloads, group);
    if (offloaded == NULL || offloaded->index == 0 || index != offloaded->index) {
        return;
    }
    for (uint32_t i = 0; i < offloaded->awaited_count; i++) {
        if (offloaded->awaited[i] == from) {
            offloaded->awaited[i] = 0;
            offloaded->needed--;
        }
    }
    if (offloaded->needed == 0) {
        mark_index_confirmed_by_peers(payloads, offloaded);
    }
}

/* Chooses the next index to be confirmed. If the state cannot be read, the next tick retries. */
static void read_applied_index(struct payloads *payloads,
                               struct group_skipping_disk_writes *offloaded)
{
    struct store_reader *view = NULL;
    if (store_reader_new(payloads->store, &view) != ERR_OK) {
        return;
    }
    if (store_read_begin(view) == ERR_OK) {
        struct table_txn txn;
        raft_index applied = 0;
        store_read_tables(view, offloaded->group, &txn);
        offloaded->index = table_applied(&txn, &applied) == ERR_OK ? applied : 0;
        offloaded->transaction = store_read_number(view);
        store_read_end(view);
    }
    store_reader_free(view);
}

static void request_confirmations(struct payloads *payloads,
                                  struct group_skipping_disk_writes *offloaded)
{
    if (offloaded->index == 0) {
        read_applied_index(payloads, offloaded);
    }
    if (offloaded->index != 0 && offloaded->index == offloaded->confirmed_index) {
        mark_index_confirmed_by_peers(payloads, offloaded);
    }
    for (uint32_t i = 0; offloaded->index != 0 && i < offloaded->awaited_count; i++) {
        payloads_send_completeness(payloads, offloaded->awaited[i], PAYLOADS_MSG_IS_COMPLETE,
                                   offloaded->group, offloaded->index);
    }
}

static enum err offload_group_if_peers_store_it(void *context, const struct group *group)
{
    struct payloads *payloads = context;
    raft_node_id voters[GROUP_MEMBERS_MAX];
    const uint32_t count = group_list_voters(group, voters);
    uint32_t storing = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (voters[i] != node_config(payloads->node)->id &&
            node_stores_messages(payloads->node, voters[i])) {
            voters[storing++] = voters[i];
        }
    }
    if (storing * 2 <= count) {
        return ERR_OK;
    }
    struct group_skipping_disk_writes *offloaded = find_offloaded_group(payloads, group->id);
    if (offloaded == NULL) {
        offloaded = mem_alloc(sizeof(*offloaded));
        offloaded->group = group->id;
        mutex_lock(&payloads->lock);
        list_push_back(&payloads->offloaded, &offloaded->link);
        mutex_unlock(&payloads->lock);
    }
    memcpy(offloaded->awaited, voters, storing * sizeof(voters[0]));
    offloaded->awaited_count = storing;
    offloaded->needed = (count / 2) + 1;
    offloaded->is_current = true;
    return ERR_OK;
}

static enum err choose_groups_to_offload(void *context, struct table_txn *txn)
{
    return group_each(txn, offload_group_if_peers_store_it, context);
}

static void end_offloading(struct payloads *payloads, struct group_skipping_disk_writes *offloaded)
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
            end_offloading(payloads, offloaded);
        }
    }
}

void payloads_offload_stop(struct payloads *payloads)
{
    LIST_FOREACH_ENTRY_SAFE (struct group_skipping_disk_writes, offloaded, &payloads->offloaded,
                             link) {
        end_offloading(payloads, offloaded);
    }
}
