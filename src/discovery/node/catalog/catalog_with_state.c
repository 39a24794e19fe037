/* Opens snapshots of the replicated state and the catalog, and passes both to one callback. */
#include "catalog/catalog_with_state.h"

struct both {
    struct node_reading of_strong;
    struct node_reading of_catalog;
    struct node_edge *edge;
    const struct node_snapshot *strong;
    beside_fn *look;
    void *context;
    enum err err;
};

static void read_now(struct both *both, raft_group_id group, struct node_reading *reading)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:duties"), .group = group};
    enum err err = node_read(both->edge, &call, NODE_STALE, reading);
    if (err != ERR_OK) {
        both->err = err;
    }
}

static void on_catalog(struct node_reading *reading, enum err err,
                       const struct node_snapshot *snapshot)
{
    struct both *both = CONTAINER_OF(reading, struct both, of_catalog);
    if (err == ERR_OK) {
        err = both->look(both->context, both->strong, snapshot);
    }
    both->err = err;
}

static void on_strong(struct node_reading *reading, enum err err,
                      const struct node_snapshot *snapshot)
{
    struct both *both = CONTAINER_OF(reading, struct both, of_strong);
    both->err = err;
    both->strong = snapshot;
    if (err == ERR_OK) {
        read_now(both, CATALOG_GROUP, &both->of_catalog);
    }
}

enum err beside_look(struct node_edge *edge, beside_fn *look, void *context)
{
    struct both both = {.of_strong = {.done = on_strong},
                        .of_catalog = {.done = on_catalog},
                        .edge = edge,
                        .look = look,
                        .context = context};
    read_now(&both, 0, &both.of_strong);
    return both.err;
}
