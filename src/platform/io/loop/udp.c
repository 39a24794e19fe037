/* Sends and receives batches of UDP datagrams on the event loop.
 *
 * Sources: ip(7), ipv6(7) and RFC 3542 section 6 for IP_PKTINFO; udp(7) for UDP_SEGMENT. */
#include "loop/udp.h"

#include "loop/loop_priv.h"
#include "mem/mem.h"

#include <errno.h>
#include <linux/sock_diag.h>
#include <netinet/udp.h>
#include <unistd.h>

enum {
    BATCHES_PER_TURN = 8,
    OUT_BYTES = 2 * 65536,
    /* largest size for UDP_SEGMENT; a segment must pass any link without fragmentation */
    SEGMENT_MAX = 1232
};

struct udp_message_slot {
    struct iovec iov;
    struct udp_peer_and_local_address path; /* addresses of an outgoing datagram */
    _Alignas(struct cmsghdr)
        uint8_t control[CMSG_SPACE(sizeof(struct in6_pktinfo)) + CMSG_SPACE(sizeof(uint16_t))];
};

struct udp_batch_buffers {
    unsigned size; /* datagrams per batch */
    bool reports_local_addr;
    size_t recv_max;
    unsigned out_count;
    size_t out_len;
    size_t out_max;
    struct mmsghdr *in;
    struct mmsghdr *out;
    struct udp_message_slot *slots; /* the slots for `in`, followed by the slots for `out` */
    struct udp_datagram *datagrams;
    uint8_t *bytes; /* the receive buffers, followed by the send buffer */
};

static void udp_init(struct udp_socket *socket, struct loop *loop, int fd, unsigned size)
{
    struct udp_batch_buffers *b = mem_alloc(sizeof(*b));
    b->size = size;
    b->recv_max = UDP_RECV_MAX;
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
    TRY(net_udp_listen(addr, &fd, note));
    udp_init(socket, loop, fd, UDP_BATCH_MAX);
    socket->batches->reports_local_addr = net_addr_is_any(addr);
    return ERR_OK;
}

static int open_connected_socket(const struct net_addr *addr)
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
    int fd = open_connected_socket(addr);
    if (fd < 0) {
        return net_err_from_errno(errno);
    }
    udp_init(socket, loop, fd, 1);
    return ERR_OK;
}

/* ---- sending --------------------------------------------------------------------------------- */

static void add_control_message(struct msghdr *head, int level, int type, struct bytes data)
{
    const struct cmsghdr control = {
        .cmsg_level = level, .cmsg_type = type, .cmsg_len = CMSG_LEN(data.len)};
    uint8_t *at = (uint8_t *)head->msg_control + head->msg_controllen;
    memcpy(at, &control, sizeof(control));
    memcpy(at + CMSG_LEN(0), data.data, data.len);
    head->msg_controllen += CMSG_SPACE(data.len);
}

/* Builds the msghdr for the slot's datagram. If `count` is above 1, the message holds that many
 * datagrams of the same size and path, which the kernel splits as late as possible
 * (UDP_SEGMENT). */
static struct msghdr build_msghdr(struct udp_message_slot *slot, struct iovec *iov, size_t count)
{
    const struct net_addr *local = &slot->path.local;
    const struct in_pktinfo v4 = {.ipi_spec_dst = local->sa.v4.sin_addr};
    const struct in6_pktinfo v6 = {.ipi6_addr = local->sa.v6.sin6_addr};
    const uint16_t each = (uint16_t)slot->iov.iov_len;
    struct msghdr head = {.msg_name = slot->path.peer.len > 0 ? &slot->path.peer.sa : NULL,
                          .msg_namelen = slot->path.peer.len,
                          .msg_iov = iov,
                          .msg_iovlen = count,
                          .msg_control = slot->control};
    if (local->len > 0 && local->sa.any.sa_family == AF_INET) {
        add_control_message(&head, IPPROTO_IP, IP_PKTINFO, bytes_of(&v4, sizeof(v4)));
    } else if (local->len > 0) {
        add_control_message(&head, IPPROTO_IPV6, IPV6_PKTINFO, bytes_of(&v6, sizeof(v6)));
    }
    if (count > 1) {
        add_control_message(&head, IPPROTO_UDP, UDP_SEGMENT, bytes_of(&each, sizeof(each)));
    }
    return head;
}

static bool is_same_address(const struct net_addr *a, const struct net_addr *b)
{
    return a->len == b->len && a->sa.v4.sin_port == b->sa.v4.sin_port &&
           memcmp(&a->sa, &b->sa, a->len) == 0;
}

static bool can_coalesce_datagrams(const struct udp_message_slot *a,
                                   const struct udp_message_slot *b)
{
    return a->iov.iov_len == b->iov.iov_len && a->iov.iov_len > 0 &&
           a->iov.iov_len <= SEGMENT_MAX && is_same_address(&a->path.peer, &b->path.peer) &&
           is_same_address(&a->path.local, &b->path.local);
}

/* Fills b->out with the queued datagrams, combining those with the same size and path into one
 * message. Returns the number of messages. */
static unsigned bundle_datagrams(struct udp_batch_buffers *b, struct iovec iovs[UDP_BATCH_MAX])
{
    struct udp_message_slot *slots = b->slots + b->size;
    bool is_taken[UDP_BATCH_MAX] = {false};
    unsigned count = 0;
    for (unsigned i = 0; i < b->out_count; i++) {
        size_t together = 0;
        for (unsigned k = i; k < b->out_count && !is_taken[i]; k++) {
            if (k == i || (!is_taken[k] && can_coalesce_datagrams(&slots[i], &slots[k]))) {
                iovs[together++] = slots[k].iov;
                is_taken[k] = k != i;
            }
        }
        if (together > 0) {
            b->out[count++].msg_hdr = build_msghdr(&slots[i], iovs, together);
            iovs += together;
        }
    }
    return count;
}

/* Sends the datagrams of a combined message one by one. Some routes do not support UDP_SEGMENT,
 * such as tunnels and devices without checksum offload. */
static void send_segments_separately(struct udp_socket *socket, struct msghdr head)
{
    size_t count = head.msg_iovlen;
    head.msg_controllen -= CMSG_SPACE(sizeof(uint16_t));
    for (head.msg_iovlen = 1; count > 0; count--, head.msg_iov++) {
        (void)sendmsg(socket->fd, &head, MSG_NOSIGNAL);
        socket->loop->stats.syscalls++;
    }
}

static void udp_flush(struct udp_socket *socket)
{
    struct udp_batch_buffers *b = socket->batches;
    struct iovec iovs[UDP_BATCH_MAX];
    unsigned count = bundle_datagrams(b, iovs);
    for (unsigned done = 0; done < count;) {
        int sent = sendmmsg(socket->fd, b->out + done, count - done, MSG_NOSIGNAL);
        socket->loop->stats.syscalls++;
        if (sent <= 0 && errno != EAGAIN && b->out[done].msg_hdr.msg_iovlen > 1) {
            send_segments_separately(socket, b->out[done].msg_hdr);
        }
        /* skip a message that fails, so that it does not block the rest */
        done += sent > 0 ? (unsigned)sent : 1;
    }
    b->out_count = 0;
    b->out_len = 0;
    loop_call_cancel(&socket->flush);
}

static void on_udp_flush(struct loop_call *call)
{
    udp_flush(CONTAINER_OF(call, struct udp_socket, flush));
}

static uint8_t *free_send_space_start(const struct udp_batch_buffers *b)
{
    return b->bytes + b->size * b->recv_max + b->out_len;
}

uint8_t *udp_reserve_send(struct udp_socket *socket, size_t max)
{
    struct udp_batch_buffers *b = socket->batches;
    CHECK(max <= b->out_max && socket->on_closed == NULL);
    if (b->out_count == b->size || max > b->out_max - b->out_len) {
        udp_flush(socket);
    }
    return free_send_space_start(b);
}

void udp_send(struct udp_socket *socket, const struct udp_peer_and_local_address *path, size_t len)
{
    struct udp_batch_buffers *b = socket->batches;
    CHECK(b->out_count < b->size && len <= b->out_max - b->out_len);
    struct udp_message_slot *slot = &b->slots[b->size + b->out_count++];
    slot->iov = (struct iovec){free_send_space_start(b), len};
    slot->path = path != NULL ? *path : (struct udp_peer_and_local_address){.peer = {.len = 0}};
    b->out_len += len;
    loop_defer(socket->loop, &socket->flush, on_udp_flush);
}

/* ---- receiving ------------------------------------------------------------------------------- */

static struct net_addr parse_local_address(struct msghdr *head)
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

/* Receives one batch of datagrams. Returns their number, or -1 with errno set. */
static int receive_batch(struct udp_socket *socket)
{
    struct udp_batch_buffers *b = socket->batches;
    for (unsigned i = 0; i < b->size; i++) {
        struct udp_message_slot *slot = &b->slots[i];
        slot->iov = (struct iovec){b->bytes + i * b->recv_max, b->recv_max};
        b->in[i].msg_hdr =
            (struct msghdr){.msg_name = &b->datagrams[i].path.peer.sa,
                            .msg_namelen = sizeof(slot->path.peer.sa),
                            .msg_iov = &slot->iov,
                            .msg_iovlen = 1,
                            .msg_control = slot->control,
                            .msg_controllen = b->reports_local_addr ? sizeof(slot->control) : 0};
    }
    int count = recvmmsg(socket->fd, b->in, b->size, 0, NULL);
    socket->loop->stats.syscalls++;
    for (int i = 0; i < count; i++) {
        struct udp_datagram *datagram = &b->datagrams[i];
        datagram->path.peer.len = b->in[i].msg_hdr.msg_namelen;
        datagram->path.local = parse_local_address(&b->in[i].msg_hdr);
        datagram->data = bytes_of(b->slots[i].iov.iov_base, b->in[i].msg_len);
    }
    return count;
}

static void drain_socket(struct loop_timer *timer)
{
    struct udp_socket *socket = CONTAINER_OF(timer, struct udp_socket, more);
    for (int i = 0; i < BATCHES_PER_TURN; i++) {
        int count = receive_batch(socket);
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
            return; /* a partial batch drained the socket; later datagrams trigger a new event */
        }
    }
    loop_timer_after(socket->loop, &socket->more, 1, drain_socket);
}

static void finish_close(struct loop_call *call)
{
    struct udp_socket *socket = CONTAINER_OF(call, struct udp_socket, flush);
    struct udp_batch_buffers *b = socket->batches;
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
        finish_close(&socket->flush);
    } else if (err != ERR_OK) {
        socket->on_recv(socket, err, NULL, 0);
    } else if (socket->on_closed == NULL && !loop_timer_is_set(&socket->more)) {
        /* The timer drains the socket once per loop iteration, however often the kernel reports
         * readiness. */
        loop_timer_set(socket->loop, &socket->more, 0, drain_socket);
    }
}

void udp_set_recv_sizes(struct udp_socket *socket, size_t recv_max, int kept_bytes)
{
    struct udp_batch_buffers *b = socket->batches;
    CHECK(socket->on_recv == NULL && b->out_count == 0);
    b->recv_max = recv_max;
    mem_free(b->bytes);
    b->bytes = mem_resize(NULL, b->size * recv_max + b->out_max);
    (void)setsockopt(socket->fd, SOL_SOCKET, SO_RCVBUF, &kept_bytes, sizeof(kept_bytes));
}

uint32_t udp_dropped_count(const struct udp_socket *socket)
{
    uint32_t numbers[SK_MEMINFO_VARS] = {0};
    socklen_t len = sizeof(numbers);
    (void)getsockopt(socket->fd, SOL_SOCKET, SO_MEMINFO, numbers, &len);
    socket->loop->stats.syscalls++;
    return numbers[SK_MEMINFO_DROPS];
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
        loop_defer(socket->loop, &socket->flush, finish_close);
    } else if (!socket->watch.ended) {
        loop_watch_stop(&socket->watch);
    }
}
