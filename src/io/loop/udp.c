/* UDP on the loop: see udp.h. Source: ip(7) and ipv6(7) for IP_PKTINFO, RFC 3542 section 6. */
#include "loop/udp.h"

#include "loop/loop_priv.h"
#include "mem/mem.h"

#include <errno.h>
#include <unistd.h>

enum {
    BATCHES_PER_TURN = 8,
    OUT_BYTES = 2 * 65536
};

struct udp_slot {
    struct iovec iov;
    struct net_addr peer;
    _Alignas(struct cmsghdr) uint8_t control[CMSG_SPACE(sizeof(struct in6_pktinfo))];
};

struct udp_batches {
    unsigned size; /* datagrams of one batch */
    bool tells_local;
    unsigned out_count;
    size_t out_len;
    size_t out_max;
    struct mmsghdr *in;
    struct mmsghdr *out;
    struct udp_slot *slots; /* those of `in`, then those of `out` */
    struct udp_datagram *datagrams;
    uint8_t *bytes; /* likewise */
};

static void udp_init(struct udp_socket *socket, struct loop *loop, int fd, unsigned size)
{
    struct udp_batches *b = mem_alloc(sizeof(*b));
    b->size = size;
    b->out_max = size == 1 ? UDP_RECV_MAX : OUT_BYTES;
    b->in = mem_alloc_array(2 * size, sizeof(*b->in));
    b->out = b->in + size;
    b->slots = mem_alloc_array(2 * size, sizeof(*b->slots));
    b->datagrams = mem_alloc_array(size, sizeof(*b->datagrams));
    b->bytes = mem_resize(NULL, (size_t)size * UDP_RECV_MAX + b->out_max);
    *socket = (struct udp_socket){.loop = loop, .fd = fd, .batches = b};
    loop->active++;
}

enum err udp_listen(struct udp_socket *socket, struct loop *loop, const struct net_addr *addr,
                    struct err_note *note)
{
    int fd = -1;
    enum err err = net_udp_listen(addr, &fd, note);
    if (err == ERR_OK) {
        udp_init(socket, loop, fd, UDP_BATCH_MAX);
        socket->batches->tells_local = net_addr_is_any(addr);
    }
    return err;
}

static int connected_to(const struct net_addr *addr)
{
    int fd = socket(addr->sa.any.sa_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, &addr->sa.any, addr->len) != 0) {
        int cause = errno;
        (void)close(fd);
        errno = cause;
        return -1;
    }
    return fd;
}

enum err udp_connect(struct udp_socket *socket, struct loop *loop, const struct net_addr *addr)
{
    int fd = connected_to(addr);
    if (fd < 0) {
        return net_err_from_errno(errno);
    }
    udp_init(socket, loop, fd, 1);
    return ERR_OK;
}

/* ---- sending --------------------------------------------------------------------------------- */

static void udp_flush(struct udp_socket *socket)
{
    struct udp_batches *b = socket->batches;
    for (unsigned done = 0; done < b->out_count;) {
        int sent = sendmmsg(socket->fd, b->out + done, b->out_count - done, MSG_NOSIGNAL);
        socket->loop->stats.syscalls++;
        done += sent > 0 ? (unsigned)sent : 1; /* one that cannot leave holds up no other */
    }
    b->out_count = 0;
    b->out_len = 0;
    loop_call_cancel(&socket->flush);
}

static void on_udp_flush(struct loop_call *call)
{
    udp_flush(CONTAINER_OF(call, struct udp_socket, flush));
}

static uint8_t *next_out(const struct udp_batches *b)
{
    return b->bytes + (size_t)b->size * UDP_RECV_MAX + b->out_len;
}

uint8_t *udp_room(struct udp_socket *socket, size_t max)
{
    struct udp_batches *b = socket->batches;
    CHECK(max <= b->out_max && socket->on_closed == NULL);
    if (b->out_count == b->size || max > b->out_max - b->out_len) {
        udp_flush(socket);
    }
    return next_out(b);
}

static void name_source(struct msghdr *head, struct udp_slot *slot, const struct net_addr *local)
{
    const struct in_pktinfo v4 = {.ipi_spec_dst = local->sa.v4.sin_addr};
    const struct in6_pktinfo v6 = {.ipi6_addr = local->sa.v6.sin6_addr};
    bool is_v4 = local->sa.any.sa_family == AF_INET;
    size_t len = is_v4 ? sizeof(v4) : sizeof(v6);
    const struct cmsghdr control = {.cmsg_level = is_v4 ? IPPROTO_IP : IPPROTO_IPV6,
                                    .cmsg_type = is_v4 ? IP_PKTINFO : IPV6_PKTINFO,
                                    .cmsg_len = CMSG_LEN(len)};
    memcpy(slot->control, &control, sizeof(control));
    memcpy(slot->control + CMSG_LEN(0), is_v4 ? (const void *)&v4 : (const void *)&v6, len);
    head->msg_control = slot->control;
    head->msg_controllen = CMSG_SPACE(len);
}

void udp_send(struct udp_socket *socket, const struct udp_path *path, size_t len)
{
    struct udp_batches *b = socket->batches;
    CHECK(b->out_count < b->size && len <= b->out_max - b->out_len);
    struct udp_slot *slot = &b->slots[b->size + b->out_count];
    struct msghdr *head = &b->out[b->out_count++].msg_hdr;
    slot->iov = (struct iovec){next_out(b), len};
    b->out_len += len;
    *head = (struct msghdr){.msg_iov = &slot->iov, .msg_iovlen = 1};
    if (path != NULL) {
        slot->peer = path->peer;
        head->msg_name = &slot->peer.sa;
        head->msg_namelen = slot->peer.len;
    }
    if (path != NULL && path->local.len > 0) {
        name_source(head, slot, &path->local);
    }
    loop_defer(socket->loop, &socket->flush, on_udp_flush);
}

/* ---- receiving ------------------------------------------------------------------------------- */

static struct net_addr destination_of(struct msghdr *head)
{
    struct net_addr local = {.len = 0};
    const struct cmsghdr *control = CMSG_FIRSTHDR(head);
    const uint8_t *data = (const uint8_t *)head->msg_control + CMSG_LEN(0);
    if (control != NULL && control->cmsg_level == IPPROTO_IP) {
        local.len = sizeof(local.sa.v4);
        local.sa.v4.sin_family = AF_INET;
        memcpy(&local.sa.v4.sin_addr, data + offsetof(struct in_pktinfo, ipi_spec_dst), 4);
    } else if (control != NULL) {
        local.len = sizeof(local.sa.v6);
        local.sa.v6.sin6_family = AF_INET6;
        memcpy(&local.sa.v6.sin6_addr, data + offsetof(struct in6_pktinfo, ipi6_addr), 16);
    }
    return local;
}

/* How many; -1 with errno. */
static int take_datagrams(struct udp_socket *socket)
{
    struct udp_batches *b = socket->batches;
    for (unsigned i = 0; i < b->size; i++) {
        struct udp_slot *slot = &b->slots[i];
        slot->iov = (struct iovec){b->bytes + (size_t)i * UDP_RECV_MAX, UDP_RECV_MAX};
        b->in[i].msg_hdr =
            (struct msghdr){.msg_name = &b->datagrams[i].path.peer.sa,
                            .msg_namelen = sizeof(slot->peer.sa),
                            .msg_iov = &slot->iov,
                            .msg_iovlen = 1,
                            .msg_control = slot->control,
                            .msg_controllen = b->tells_local ? sizeof(slot->control) : 0};
    }
    int count = recvmmsg(socket->fd, b->in, b->size, 0, NULL);
    socket->loop->stats.syscalls++;
    for (int i = 0; i < count; i++) {
        struct udp_datagram *datagram = &b->datagrams[i];
        datagram->path.peer.len = b->in[i].msg_hdr.msg_namelen;
        datagram->path.local = destination_of(&b->in[i].msg_hdr);
        datagram->data = bytes_of(b->slots[i].iov.iov_base, b->in[i].msg_len);
    }
    return count;
}

static void udp_drain(struct loop_timer *timer)
{
    struct udp_socket *socket = CONTAINER_OF(timer, struct udp_socket, more);
    for (int i = 0; i < BATCHES_PER_TURN; i++) {
        int count = take_datagrams(socket);
        if (count < 0 && errno == EAGAIN) {
            return;
        }
        socket->on_recv(socket, count < 0 ? net_err_from_errno(errno) : ERR_OK,
                        socket->batches->datagrams, count < 0 ? 0 : (size_t)count);
        if (socket->on_closed != NULL) {
            return;
        }
        udp_flush(socket);
        if (count >= 0 && (unsigned)count < socket->batches->size) {
            return; /* it was empty then, and what comes later is told anew */
        }
    }
    loop_timer_set(socket->loop, &socket->more, loop_now(socket->loop) + 1, udp_drain);
}

static void udp_end(struct loop_call *call)
{
    struct udp_socket *socket = CONTAINER_OF(call, struct udp_socket, flush);
    struct udp_batches *b = socket->batches;
    (void)close(socket->fd);
    mem_free(b->in);
    mem_free(b->slots);
    mem_free(b->datagrams);
    mem_free(b->bytes);
    mem_free(b);
    socket->loop->active--;
    socket->on_closed(socket);
}

static void on_udp_ready(struct loop_watch *watch, enum err err)
{
    struct udp_socket *socket = CONTAINER_OF(watch, struct udp_socket, watch);
    socket->is_watched = err == ERR_OK;
    if (socket->on_closed != NULL && err != ERR_OK) {
        udp_end(&socket->flush);
    } else if (err != ERR_OK) {
        socket->on_recv(socket, err, NULL, 0);
    } else if (socket->on_closed == NULL && !loop_timer_is_set(&socket->more)) {
        /* Once in a turn, however often the kernel tells. */
        loop_timer_set(socket->loop, &socket->more, 0, udp_drain);
    }
}

void udp_recv_start(struct udp_socket *socket, udp_recv_fn *on_recv)
{
    CHECK(socket->on_recv == NULL && socket->on_closed == NULL);
    socket->on_recv = on_recv;
    socket->is_watched = true;
    loop_watch_start(socket->loop, &socket->watch, socket->fd, on_udp_ready);
}

void udp_close(struct udp_socket *socket, void (*on_closed)(struct udp_socket *socket))
{
    CHECK(socket->on_closed == NULL && on_closed != NULL);
    udp_flush(socket);
    socket->on_closed = on_closed;
    loop_timer_cancel(socket->loop, &socket->more);
    if (!socket->is_watched) {
        loop_defer(socket->loop, &socket->flush, udp_end);
    } else if (!socket->watch.ended) {
        loop_watch_stop(&socket->watch);
    }
}
