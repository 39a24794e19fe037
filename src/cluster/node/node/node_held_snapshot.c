/* Holds snapshots beyond the read that opened them, for responses that are produced over several
 * loop iterations.
 *
 * Each held snapshot has its own store reader. The view that opened the snapshot gets a new
 * reader. */
#include "check/check.h"
#include "mem/mem.h"
#include "node/node_priv.h"

enum {
    HELD_MAX = 64 /* maximum number of different held states per edge */
};

struct node_held {
    struct list link;
    struct store_reader *reader;
    struct table_txn txn;
    struct node_snapshot snapshot;
    raft_group_id group;
    uint64_t number; /* number of the newest transaction in the snapshot */
    uint32_t holders;
};

/* Returns the edge's view that owns `txn`, or NULL if `txn` belongs to a held snapshot. */
static struct edge_view *find_view_of_txn(struct node_edge *edge, const struct table_txn *txn)
{
    for (uint32_t i = 0; i < EDGE_READERS; i++) {
        if (&edge->views[i].txn == txn) {
            return &edge->views[i];
        }
    }
    return NULL;
}

/* True if `txn` uses the reader of `held`: it is either the held snapshot's own transaction or that
 * of the view from which the reader was taken. */
static bool uses_held_reader(const struct table_txn *txn, const struct node_held *held)
{
    return txn->self == held->txn.self;
}

/* Returns the held snapshot that already shows the same state as `txn`, or NULL. */
static struct node_held *find_held_snapshot(const struct node_edge *edge,
                                            const struct table_txn *txn,
                                            const struct edge_view *view)
{
    bool has_reader = view != NULL && view->open;
    uint64_t number = has_reader ? store_read_number(view->reader) : 0;
    /* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): no link of a ring is NULL */
    LIST_FOREACH_ENTRY (struct node_held, held, &edge->held, link) {
        if (uses_held_reader(txn, held) ||
            (has_reader && held->number == number && held->group == view->group)) {
            return held;
        }
    }
    return NULL;
}

/* Creates a held snapshot by taking the view's reader and giving the view `fresh`. The caller's
 * snapshot stays valid until its callback returns, because it shows the held state. */
static struct node_held *move_view_reader_to_held_snapshot(struct node_edge *edge,
                                                           const struct node_snapshot *snapshot,
                                                           struct edge_view *view,
                                                           struct store_reader *fresh)
{
    struct node_held *held = mem_alloc(sizeof(*held));
    held->reader = view->reader;
    held->group = view->group;
    held->number = store_read_number(view->reader);
    store_read_tables(held->reader, held->group, &held->txn);
    held->snapshot = *snapshot;
    held->snapshot.txn = &held->txn;
    list_push_back(&edge->held, &held->link);
    edge->held_count++;
    view->reader = fresh;
    view->open = false;
    view->group = 0;
    return held;
}

enum err node_hold(struct node_edge *edge, const struct node_snapshot *snapshot,
                   struct node_held **ret_held)
{
    struct edge_view *view = find_view_of_txn(edge, snapshot->txn);
    struct node_held *held = find_held_snapshot(edge, snapshot->txn, view);
    if (held == NULL) {
        CHECK(view != NULL && view->open);
        struct store_reader *fresh = NULL;
        if (edge->held_count == HELD_MAX) {
            return ERR_FULL;
        }
        TRY(store_reader_new(edge->node->store, &fresh));
        held = move_view_reader_to_held_snapshot(edge, snapshot, view, fresh);
    }
    held->holders++;
    *ret_held = held;
    return ERR_OK;
}

const struct node_snapshot *node_held_snapshot(const struct node_held *held)
{
    return &held->snapshot;
}

/* Frees the held snapshot's reader. If the callback that held the snapshot is still running, its
 * snapshot still needs that reader, so the view gets the reader back and the view's replacement is
 * freed instead. */
static void release_held_reader(struct node_edge *edge, struct node_held *held)
{
    struct store_reader *unused = held->reader;
    for (uint32_t i = 0; i < edge->view_depth; i++) {
        struct edge_view *view = &edge->views[i];
        if (uses_held_reader(&view->txn, held)) {
            unused = view->reader;
            view->reader = held->reader;
            view->open = true;
            view->group = held->group;
        }
    }
    store_reader_free(unused);
}

void node_unhold(struct node_edge *edge, struct node_held *held)
{
    CHECK(held->holders > 0);
    if (--held->holders == 0) {
        list_remove(&held->link);
        edge->held_count--;
        release_held_reader(edge, held);
        mem_free(held);
    }
}
