/* Tracks which catalog instances have changed, so that a reader on one edge thread can reread only
 * those.
 *
 * This is for readers that keep a copy of the catalog. A change costs such a reader one instance,
 * however large the service is.
 *
 *   the feed --> each instance key once --> due() --> the reader opens a snapshot -->
 *   catalog_watch_take
 *
 * All instances are due for rereading at the start, after a change of a member, when the edge
 * thread has missed changes, and when more than CATALOG_WATCH_MAX instance keys are waiting. */
#ifndef CATALOG_WATCH_CATALOG_WATCH_H
#define CATALOG_WATCH_CATALOG_WATCH_H

#include "catalog/catalog_instance_key.h"
#include "map/map.h"
#include "node/node.h"

enum {
    CATALOG_WATCH_MAX = 65536
};

struct catalog_watch_due {
    struct list link;
    struct catalog_instance_key instance_key; /* its slices point into `key` below */
    struct map_node by_key;                   /* this field and those below are private */
    size_t len;
    uint8_t key[];
};

struct catalog_watch {
    /* Called when instances become due for rereading. Like node_watch.changed, it must not read the
     * state. */
    void (*due)(struct catalog_watch *catalog_watch);
    bool all_due; /* all instances must be reread; the reader may also set this */
    /* Private. */
    struct node_edge *edge;
    struct node_watch of_instance_keys;
    struct node_watch of_members;
    struct node_listener listener;
    struct hash_seed seed;
    struct map by_key;
    struct list waiting;
};

/* Starts tracking changes. `catalog_watch` must be zeroed, except for `due`. All instances are due
 * at the start, but `due` is not called for that. Returns ERR_FULL if the edge thread has too many
 * watches; call catalog_watch_close even then. */
ERR_CHECKED enum err catalog_watch_open(struct catalog_watch *catalog_watch,
                                        struct node_edge *edge);
void catalog_watch_close(struct catalog_watch *catalog_watch);

bool catalog_watch_has_changes(const struct catalog_watch *catalog_watch);
/* Takes the instance keys that are due for rereading. Call it inside a read of the catalog, whose
 * snapshot includes all reported changes. Returns true if all instances are due. Otherwise moves
 * the due keys to `into`, as struct catalog_watch_due items that the caller must free with
 * mem_free. */
bool catalog_watch_take(struct catalog_watch *catalog_watch, struct list *into);
/* Appends to a list of struct catalog_watch_due an item that represents all instances of the
 * service `key`. The item's id is empty. */
void catalog_watch_queue_service(struct bytes key, struct list *into);
/* Frees all items in a list of struct catalog_watch_due. */
void catalog_watch_drop(struct list *all);

#endif
