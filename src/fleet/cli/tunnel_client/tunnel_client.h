/* The CLI's end of a tunnel (tunnel.h): a local socket that is connected to a socket on any node.
 *
 * A background thread moves the bytes and keeps the tunnel open, so the caller may block for any
 * length of time. Typical use:
 *
 *   open; write the input; shutdown(fd, SHUT_WR); read until end of file; finish
 *
 * A broken tunnel also causes end of file or EPIPE. Only tunnel_client_finish tells whether the
 * stream was complete. */
#ifndef TUNNEL_CLIENT_TUNNEL_CLIENT_H
#define TUNNEL_CLIENT_TUNNEL_CLIENT_H

#include "client/client.h"

struct tunnel_client;

/* Opens a tunnel to the handler for `kind` on the node with the ID `node`. `argument` has at most
 * TUNNEL_REQUEST_MAX bytes. Prints any error and returns an exit code. `client` must stay valid
 * until the tunnel is finished or aborted. From this call on, the process ignores SIGPIPE. */
int tunnel_client_open(const struct client *client, uint32_t node, const char *kind,
                       struct bytes argument, struct tunnel_client **ret_tunnel);
/* Like tunnel_client_open, for a caller that any node can serve. Sets `*ret_is_node_at_fault` if
 * the request has failed because this node is unreachable or busy. */
int tunnel_client_open_on_any(const struct client *client, uint32_t node, const char *kind,
                              struct bytes argument, bool *ret_is_node_at_fault,
                              struct tunnel_client **ret_tunnel);
/* Like tunnel_client_open, but the tunnel carries the bytes of the connected socket `fd`, which it
 * owns after a success. There is no local socket. */
int tunnel_client_relay(const struct client *client, uint32_t node, const char *kind,
                        struct bytes argument, int fd, struct tunnel_client **ret_tunnel);
/* If the tunnel has ended, prints any error, frees the tunnel and returns true. */
bool tunnel_client_reap(struct tunnel_client *tunnel);
/* Returns the local socket, which is blocking and belongs to the tunnel. */
int tunnel_client_fd(const struct tunnel_client *tunnel);
/* Ends the input, discards any remaining output, waits for the result and frees the tunnel. Returns
 * CLIENT_OK if the stream was complete and the node reported no error. Otherwise prints the error.
 * After a failed write to the socket, call this function to print the cause. */
int tunnel_client_finish(struct tunnel_client *tunnel);
/* Closes and frees the tunnel without ending the input, so the node knows that the input is
 * incomplete. Prints nothing. */
void tunnel_client_abort(struct tunnel_client *tunnel);

#endif
