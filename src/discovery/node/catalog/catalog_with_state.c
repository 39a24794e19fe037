/* Opens snapshots of the replicated state and the catalog, and passes both to one callback. */
#include "catalog/catalog_with_state.h"

struct catalog_and_raft_state_read {
    struct node_reading from_replicated;
    struct node_reading of_catalog;
    struct node_edge *edge;
    const struct node_snapshot *replicated;
    catalog_with_state_fn *fn;
    void *context;
    enum err err;
};

static void read_local_snapshot(struct catalog_and_raft_state_read *both, raft_group_id group,
                                struct node_reading *reading)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:duties"), .group = group};
    enum err err = node_read(both->edge, &call, NODE_STALE, reading);
    if (err != ERR_OK) {
        both->err = err;
    }
}

static void on_catalog_snapshot(struct node_reading *reading, enum err err,
                                const struct node_snapshot *snapshot)
{
    struct catalog_and_raft_state_read *both =
        CONTAINER_OF(reading, struct catalog_and_raft_state_read, of_catalog);
    if (err == ERR_OK) {
        err = both->fn(both->context, both->replicated, snapshot);
    }
    both->err = err;
}

static void on_state_snapshot(struct node_reading *reading, enum err err,
                              const struct node_snapshot *snapshot)
{
    struct catalog_and_raft_state_read *both =
        CONTAINER_OF(reading, struct catalog_and_raft_state_read, from_replicated);
    both->err = err;
    both->replicated = snapshot;
    if (err == ERR_OK) {
        read_local_snapshot(both, CATALOG_GROUP, &both->of_catalog);
    }
}

enum err catalog_read_with_raft_state(struct node_edge *edge, catalog_with_state_fn *fn,
                                      void *context)
{
    struct catalog_and_raft_state_read both = {.from_replicated = {.done = on_state_snapshot},
                                               .of_catalog = {.done = on_catalog_snapshot},
                                               .edge = edge,
                                               .fn = fn,
                                               .context = context};
    read_local_snapshot(&both, 0, &both.from_replicated);
    return both.err;
}
