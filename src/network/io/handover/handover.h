/* Passes a caller's connection from the router to the server's proxy (ADR 0175).
 *
 * Each edge thread has a pair of SOCK_SEQPACKET sockets, and the router gets one end. A message
 * carries the connection's descriptor, from which nothing has been read:
 *
 *   is_by_url u8 | service blob | caller blob */
#ifndef HANDOVER_HANDOVER_H
#define HANDOVER_HANDOVER_H

#include "bytes/bytes.h"

#include <sys/types.h>

enum {
    HANDOVER_SOCKETS_MAX = 16, /* one for each edge thread */
    HANDOVER_MESSAGE_MAX = 512
};

/* The router's ends of a server's socket pairs. */
struct handover_sockets {
    int fds[HANDOVER_SOCKETS_MAX];
    size_t count;
};

struct handover {
    int fd;
    bool is_by_url;       /* the caller has used $NAME_URL */
    struct bytes service; /* the service that is called */
    struct bytes caller;  /* the calling service; empty if it is unknown */
};

/* The sender keeps its copy of the descriptor. Errors: ERR_FULL (try again later), ERR_CLOSED. */
ERR_CHECKED enum err handover_send(int socket, const struct handover *handover);
/* The result borrows from `storage`. Its `fd` is -1 if this process had no free descriptor, which
 * has closed the connection. Errors: ERR_INCOMPLETE (no message is waiting), ERR_CLOSED. */
ERR_CHECKED enum err handover_receive(int socket, uint8_t storage[HANDOVER_MESSAGE_MAX],
                                      struct handover *ret_handover);

/* Like send(2) and recv(2) without waiting, for a message that may carry descriptors. */
bool handover_send_with_fds(int socket, struct bytes message, const struct handover_sockets *fds);
ssize_t handover_receive_with_fds(int socket, uint8_t *dest, size_t size,
                                  struct handover_sockets *ret_fds);
void handover_close_fds(struct handover_sockets *fds);

#endif
