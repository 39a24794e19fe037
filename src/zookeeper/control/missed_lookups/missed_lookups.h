/* Reports a problem when ZooKeeper clients find no instances of a service that is registered
 * through another protocol, because the mirror is off. */
#ifndef MISSED_LOOKUPS_MISSED_LOOKUPS_H
#define MISSED_LOOKUPS_MISSED_LOOKUPS_H

#include "node/node.h"

struct missed_lookups;

/* Starts the controller. Error: ERR_FULL. */
ERR_CHECKED enum err missed_lookups_start(struct node *node, struct missed_lookups **ret_lookups);
void missed_lookups_stop(struct missed_lookups *lookups, void (*on_stopped)(void *self),
                         void *self);

/* Notes that a client of this edge thread has found no znodes of `service`. */
void missed_lookups_note(struct node_edge *edge, struct bytes service);

#endif
