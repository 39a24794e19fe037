/* Passes connections between processes. See handover.h. Source: SCM_RIGHTS in unix(7). */
#include "handover/handover.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

union fd_control {
    struct cmsghdr header;
    char bytes[CMSG_SPACE(HANDOVER_SOCKETS_MAX * sizeof(int))];
};

bool handover_send_with_fds(int socket, struct bytes message, const struct handover_sockets *fds)
{
    const size_t size = fds->count * sizeof(int);
    union fd_control control = {
        .header = {.cmsg_len = CMSG_LEN(size), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
    memcpy(control.bytes + CMSG_LEN(0), fds->fds, size);
    const struct msghdr header = {.msg_iov =
                                      &(struct iovec){(void *)(uintptr_t)message.data, message.len},
                                  .msg_iovlen = 1,
                                  .msg_control = control.bytes,
                                  .msg_controllen = CMSG_SPACE(size)};
    return sendmsg(socket, &header, MSG_DONTWAIT | MSG_NOSIGNAL) >= 0;
}

ssize_t handover_receive_with_fds(int socket, uint8_t *dest, size_t size,
                                  struct handover_sockets *ret_fds)
{
    union fd_control control = {0};
    struct msghdr header = {.msg_iov = &(struct iovec){dest, size},
                            .msg_iovlen = 1,
                            .msg_control = control.bytes,
                            .msg_controllen = sizeof(control.bytes)};
    const ssize_t got = recvmsg(socket, &header, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    const bool has_fds = got >= 0 && header.msg_controllen >= CMSG_LEN(sizeof(int)) &&
                         control.header.cmsg_type == SCM_RIGHTS;
    ret_fds->count = has_fds ? (control.header.cmsg_len - CMSG_LEN(0)) / sizeof(int) : 0;
    memcpy(ret_fds->fds, control.bytes + CMSG_LEN(0), ret_fds->count * sizeof(int));
    return got;
}

void handover_close_fds(struct handover_sockets *fds)
{
    while (fds->count > 0) {
        (void)close(fds->fds[--fds->count]);
    }
}

enum err handover_send(int socket, const struct handover *handover)
{
    uint8_t storage[HANDOVER_MESSAGE_MAX];
    struct buf message = {.data = storage, .cap = sizeof(storage), .max = sizeof(storage)};
    struct writer w = writer_of(&message);
    write_u8(&w, handover->is_by_url);
    write_blob(&w, handover->service);
    write_blob(&w, handover->caller);
    CHECK_OK(w.err);
    if (handover_send_with_fds(socket, buf_bytes(&message),
                               &(struct handover_sockets){{handover->fd}, 1})) {
        return ERR_OK;
    }
    return errno == EAGAIN || errno == ETOOMANYREFS || errno == ENOBUFS ? ERR_FULL : ERR_CLOSED;
}

enum err handover_receive(int socket, uint8_t storage[HANDOVER_MESSAGE_MAX],
                          struct handover *ret_handover)
{
    struct handover_sockets fds;
    const ssize_t got = handover_receive_with_fds(socket, storage, HANDOVER_MESSAGE_MAX, &fds);
    if (got <= 0) {
        return got < 0 && errno == EAGAIN ? ERR_INCOMPLETE : ERR_CLOSED;
    }
    struct reader r = reader_of(bytes_of(storage, (size_t)got));
    ret_handover->fd = fds.count > 0 ? fds.fds[0] : -1;
    ret_handover->is_by_url = read_u8(&r) != 0;
    ret_handover->service = read_blob(&r, HANDOVER_MESSAGE_MAX);
    ret_handover->caller = read_blob(&r, HANDOVER_MESSAGE_MAX);
    return ERR_OK;
}
