/* Receives the connections between services that the router hands over (handover.h).
 *
 * When an edge thread stops, it shuts its socket for input and takes the connections that are still
 * queued. The router's next attempt fails, so no connection is lost in between. */
#include "gateway/gateway_mount.h"

#include <errno.h>
#include <sys/socket.h>

_Static_assert((int)NODE_EDGES_MAX <= (int)HANDOVER_SOCKETS_MAX, "each edge thread has a socket");

enum err gateway_calls_create_sockets(uint32_t count, struct handover_sockets *ret_edges,
                                      struct handover_sockets *ret_router, struct err_note *note)
{
    while (ret_edges->count < count) {
        int pair[2];
        if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) != 0) {
            return err_note_set(note, ERR_FULL, "cannot create a socket: %s",
                                strerrordesc_np(errno));
        }
        ret_edges->fds[ret_edges->count++] = pair[0];
        ret_router->fds[ret_router->count++] = pair[1];
    }
    return ERR_OK;
}

static void accept_queued_calls(struct gateway_mount *mount)
{
    uint8_t storage[HANDOVER_MESSAGE_MAX];
    for (struct handover call; handover_receive(mount->call_socket, storage, &call) == ERR_OK;) {
        if (call.fd >= 0) {
            gateway_edge_accept_call(mount->proxy, &call);
        }
    }
}

static void on_call_socket_ready(struct loop_watch *watch, enum err err)
{
    struct gateway_mount *mount = CONTAINER_OF(watch, struct gateway_mount, call_watch);
    if (err == ERR_OK) {
        accept_queued_calls(mount);
        return;
    }
    mount->takes_calls = false;
    (void)shutdown(mount->call_socket, SHUT_RD);
    gateway_release(mount->gateway);
}

void gateway_calls_start(struct gateway_mount *mount, int socket)
{
    mount->call_socket = socket;
    mount->takes_calls = true;
    gateway_hold(mount->gateway);
    loop_watch_start(node_edge_loop(mount->edge), &mount->call_watch, socket, on_call_socket_ready);
}

void gateway_calls_stop(struct gateway_mount *mount)
{
    if (mount->takes_calls) {
        (void)shutdown(mount->call_socket, SHUT_RD);
        accept_queued_calls(mount);
        loop_watch_stop(&mount->call_watch);
    }
}
