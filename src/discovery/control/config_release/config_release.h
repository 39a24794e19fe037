/* Determines which clients see the configuration values that were released for a label
 * (shared_config.h).
 *
 * A client that reads configuration does not identify itself; a frontend knows only the
 * connection's source address. So a controller on the leader searches the catalog for the instances
 * that carry an open release's label, and writes their addresses to the Raft log. Every node then
 * shows the same values to the same readers, and wakes them at the same log entry.
 *
 * A reader's address is its IP address as text. If the reader connects over 127.0.0.1 or ::1, its
 * address is "@<id>", which means the machine of the node with that id. */
#ifndef CONFIG_RELEASE_CONFIG_RELEASE_H
#define CONFIG_RELEASE_CONFIG_RELEASE_H

#include "node/node.h"
#include "shared_config/shared_config.h"

enum {
    CONFIG_RELEASE_NODE_MAX = 16 /* buffer size for "@<id>" */
};

/* Returns the reader address of a client that connects to this node from `ip`. The result points
 * into `ip` or `buffer`. May be called on any thread. */
struct bytes config_release_reader(const struct node *node, const char *ip,
                                   char buffer[CONFIG_RELEASE_NODE_MAX]);

/* Formats "@<id>", the reader address of clients on the machine of `node`, into `buffer`. */
struct bytes config_release_format_node_id(uint32_t node, char buffer[CONFIG_RELEASE_NODE_MAX]);
/* True for "127.0.0.1", "::1" and "localhost". The other addresses of 127.0.0.0/8 are treated as
 * distinct hosts. */
bool config_release_is_loopback(struct bytes host);

struct config_release_controller;

/* Starts the controller that finds the readers of configuration releases. The caller owns the
 * result. */
ERR_CHECKED enum err config_release_start(struct node *node,
                                          struct config_release_controller **ret_releases);
/* Stops the controller and frees it. `on_stopped` is called on the controller thread, and
 * `releases` is invalid from then on. */
void config_release_stop(struct config_release_controller *releases, void (*on_stopped)(void *self),
                         void *self);

#endif
