/* The calls from the node to the service catalog, which the discovery subsystem implements.
 *
 * The catalog is a set of local tables that the apply thread derives from the replicated state and
 * the AP store, in the same transactions that apply commands. */
#ifndef NODE_HOOKS_CATALOG_HOOKS_H
#define NODE_HOOKS_CATALOG_HOOKS_H

#include "apply/apply.h"

struct catalog;
struct metrics_set;

/* Access to both groups within one write transaction: `strong` is the replicated state, `own` is
 * the catalog. */
struct catalog_work {
    struct table_txn *strong;
    struct table_txn *own;
    /* receives the catalog's changes; NULL if there are no subscribers */
    struct apply_sink *changes;
    clk_ms now_ms;
};

/* A record of the AP store. */
struct catalog_ap_record {
    struct bytes key;
    struct bytes value;
    clk_ms time_ms; /* time of the record's change, the same on all nodes; 0 means now */
    bool lapsed;
    bool gone;
};

enum catalog_liveness {
    CATALOG_AS_STORED, /* use the state in the member table */
    CATALOG_ALIVE,
    CATALOG_DEAD
};

/* No member may be NULL. catalog_builder.h documents the functions behind the members. */
struct catalog_hooks {
    /* Called before the node's threads start, and after they have ended. */
    struct catalog *(*create)(uint32_t self, struct metrics_set *metrics);
    void (*destroy)(struct catalog *catalog);

    /* Called on the apply thread. */
    void (*note)(struct catalog *catalog, const struct apply_change *change, clk_ms time_ms);
    void (*note_all)(struct catalog *catalog);
    enum err (*apply_ap_record)(struct catalog *catalog, const struct catalog_work *work,
                                const struct catalog_ap_record *record);
    void (*set_liveness)(struct catalog *catalog, const uint8_t *reachability);
    bool (*is_behind)(const struct catalog *catalog);
    enum err (*settle)(struct catalog *catalog, const struct catalog_work *work);

    /* Appends the services' metrics in the Prometheus text format. Called on an edge thread, with a
     * snapshot of CATALOG_GROUP. */
    enum err (*print_metrics)(struct table_txn *txn, struct buf *to);
};

#endif
