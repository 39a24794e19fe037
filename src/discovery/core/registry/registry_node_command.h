/* Inspects and rewrites encoded client commands for the discovery module, which may send one
 * command to both the replicated state and the AP store.
 *
 * The command kinds are those for which registry_is_of_clients is true. */
#ifndef REGISTRY_REGISTRY_NODE_COMMAND_H
#define REGISTRY_REGISTRY_NODE_COMMAND_H

#include "registry/registry.h"

/* Re-encodes a command as a pinned command, which applies only to an existing instance or check
 * on `node`. If `node` has none with that id, apply rejects the command with ERR_NOT_FOUND: it
 * neither creates an instance nor falls back to the same id on another node. Requires feature level
 * 2. A service registration must already be for `node`. Returns ERR_BAD_INPUT, or ERR_FULL if the
 * buffer is full. */
ERR_CHECKED enum err registry_aim_encode(uint16_t kind, struct bytes body, uint32_t node,
                                         struct buf *to);

/* True if the command was restricted to one node by registry_aim_encode. Always false for a service
 * registration. */
bool registry_is_pinned_to_node(uint16_t kind, struct bytes body);

/* Re-encodes a command as if it had been submitted at `node`. Returns ERR_BAD_INPUT, or ERR_FULL if
 * the buffer is full. */
ERR_CHECKED enum err registry_reencode_for_node(uint32_t node, struct bytes body, struct buf *to);

typedef enum err registry_id_fn(void *context, struct bytes id);
/* Calls `visit` with the id of each check that the command registers. Returns ERR_BAD_INPUT for a
 * malformed body, or the first error from `visit`. */
ERR_CHECKED enum err registry_each_command_check_id(uint16_t kind, struct bytes body,
                                                    registry_id_fn *visit, void *context);

#endif
