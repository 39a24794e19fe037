/* Gets a container its anonymous volumes and its host name, on the container's node
 * (fleet_anonymous.h).
 *
 * The supervisor keeps one `struct anonymous_volumes` for each instance, on the controller
 * thread. */
#ifndef ANONYMOUS_VOLUMES_ANONYMOUS_VOLUMES_H
#define ANONYMOUS_VOLUMES_ANONYMOUS_VOLUMES_H

#include "fleet/fleet.h"
#include "node/node.h"
#include "shim/shim.h"

/* The instance that needs volumes. */
struct anonymous_volumes_request {
    struct node_edge *edge;
    struct shim_manager *shims;
    struct bytes principal;
    uint32_t node;
    const char *data_dir; /* NULL if the volumes are outside the data directory */
    struct bytes service;
    uint32_t number;
    const struct manifest *manifest;
    struct bytes paths; /* a result of image_list_anonymous_volumes */
    bool was_started;   /* true if the instance has run before, and so has a host name */
    bool has_quorum;    /* if false, an instance that has run without a set starts without one */
    /* Returns whether another instance of the service may still have processes on this node. */
    bool (*is_running)(const void *self, uint32_t number);
    const void *self;
};

/* Begins zeroed. */
struct anonymous_volumes {
    uint32_t host; /* the number in the default host name; 0 if the instance has no set */
    struct anonymous_volumes_claim *claim; /* private */
};

/* Updates `host` from the rows. */
void anonymous_volumes_read_host(struct anonymous_volumes *volumes, struct table_txn *txn,
                                 struct bytes service, uint32_t number);
/* Takes the next step toward a set that the instance holds, and whose directories exist. Returns
 * ERR_OK once that is so, or if the instance needs no set. Call again soon after ERR_INCOMPLETE,
 * and later after any other error. `note` says what the instance is waiting for. */
ERR_CHECKED enum err anonymous_volumes_prepare(struct anonymous_volumes *volumes,
                                               const struct anonymous_volumes_request *request,
                                               struct err_note *note);
/* Appends the prepared volumes at `paths` to those of `spec`. Returns false if the instance has no
 * set. `arena` must have no limit. */
bool anonymous_volumes_fill_spec(const struct anonymous_volumes *volumes, struct bytes paths,
                                 struct arena *arena, struct shim_spec *spec);
void anonymous_volumes_done(struct anonymous_volumes *volumes);

#endif
