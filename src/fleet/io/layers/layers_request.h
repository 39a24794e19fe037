/* Lets the server have a layer unpacked, verified, repaired or removed by root. See layers.h.
 *
 * The server passes the spawner a socket, the shims' directory and, for unpacking, the layer's
 * archive. A child of the spawner reads one request from the socket and sends one response. If the
 * server closes the socket first, the child stops and removes what it has unpacked. */
#ifndef LAYERS_LAYERS_REQUEST_H
#define LAYERS_LAYERS_REQUEST_H

#include "artifact/artifact_store.h"

#include <sys/types.h>

/* These values are exchanged between different versions of Flotilla and must not change. */
enum layers_action {
    LAYERS_UNPACK,
    LAYERS_REMOVE,
    LAYERS_VERIFY, /* has the results of file_tree_verify */
    LAYERS_REPAIR  /* unpacks the layer again; also has the results of file_tree_repair */
};

enum layers_request_fd {
    LAYERS_FD_SOCKET,
    LAYERS_FD_HOME,
    LAYERS_FD_ARCHIVE, /* only for LAYERS_UNPACK and LAYERS_REPAIR */
    LAYERS_FDS
};

/* Sends a request for the task's layer, with the task's limits on disk space, and waits for the
 * response. Errors, explained in the task's note: ERR_CORRUPT (wrong digest), ERR_BAD_INPUT (not a
 * valid layer), ERR_NO_SPACE, ERR_CANCELED, ERR_IO. */
ERR_CHECKED enum err layers_send_request(int socket, enum layers_action action,
                                         struct artifact_store_op *task);

/* Serves one request in a child of the spawner. `owner` is the server's user. */
void layers_serve_request(uid_t owner, const int *fds, size_t fd_count);

#endif
