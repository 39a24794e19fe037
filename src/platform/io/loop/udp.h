/* Provides UDP on the event loop. Datagrams are received and sent in batches, with one system call
 * per batch.
 *
 * The ownership and completion rules in loop.h apply here too. Both backends only report that the
 * socket is readable; recvmmsg(2) and sendmmsg(2) do the rest.
 *
 * Invariants:
 *   1. A socket receives a limited number of batches per loop iteration, so other work is not
 *      starved.
 *   2. A datagram that does not fit in the kernel's buffer is dropped, as the network might drop
 *      it.
 *   3. A response is sent from the address at which its request arrived.
 *   4. Datagrams may be sent in any order, because those with the same size and peer are passed to
 *      the kernel as one. */
#ifndef LOOP_UDP_H
#define LOOP_UDP_H

#include "loop/loop.h"
#include "net/net.h"

enum {
    UDP_BATCH_MAX = 32,
    UDP_RECV_MAX = 2048, /* bytes per received datagram; longer datagrams are truncated */
    UDP_SEND_MAX = 65507
};

/* The remote and local addresses of a datagram, as the socket reports them. They may be
 * IPv4-mapped; see net_addr_unmap. */
struct udp_peer_and_local_address {
    struct net_addr peer;
    struct net_addr local; /* set only if the socket listens on all addresses */
};

struct udp_datagram {
    struct udp_peer_and_local_address path;
    struct bytes data;
};

struct udp_socket;
struct udp_batch_buffers;

/* Receive callback. With ERR_OK it gets datagrams, which are valid only during the call. Otherwise
 * it gets none, and `err` is ERR_REFUSED (nothing listens at the address of a connected socket),
 * ERR_IO or ERR_FULL. */
typedef void udp_recv_fn(struct udp_socket *socket, enum err err,
                         const struct udp_datagram *datagrams, size_t count);

/* All members are private to the loop. */
struct udp_socket {
    struct loop *loop;
    struct loop_watch watch;
    struct loop_timer more;
    struct loop_call flush;
    struct udp_batch_buffers *batches;
    int fd;
    bool is_watched;
    udp_recv_fn *on_recv;
    void (*on_closed)(struct udp_socket *socket);
};

/* Opens a listening UDP socket, as net_udp_listen does. Nothing needs to be cleaned up after a
 * failure. */
ERR_CHECKED enum err udp_listen(struct udp_socket *socket, struct loop *loop,
                                const struct net_addr *addr, struct err_note *note);
/* Opens a UDP socket on an ephemeral port and connects it to `addr`. The socket handles one
 * datagram of up to UDP_RECV_MAX bytes at a time. Returns ERR_FULL, ERR_IO or another error mapped
 * from errno; nothing needs to be cleaned up then. */
ERR_CHECKED enum err udp_connect(struct udp_socket *socket, struct loop *loop,
                                 const struct net_addr *addr);
/* Sets the size at which received datagrams are truncated to `recv_max`, and requests a kernel
 * receive buffer of `kept_bytes` (the kernel caps it at net.core.rmem_max). Call this before
 * udp_recv_start. */
void udp_set_recv_sizes(struct udp_socket *socket, size_t recv_max, int kept_bytes);
/* Returns how many datagrams the kernel has dropped for lack of buffer space since the socket was
 * created, modulo 2^32. Costs a system call. */
uint32_t udp_dropped_count(const struct udp_socket *socket);
/* Starts receiving; until then, datagrams stay queued in the kernel. Call this only once. */
void udp_recv_start(struct udp_socket *socket, udp_recv_fn *on_recv);
/* Returns a buffer of `max` bytes for the next outgoing datagram. The buffer is valid until
 * udp_send. */
uint8_t *udp_reserve_send(struct udp_socket *socket, size_t max);
/* Sends the first `len` bytes of the buffer from udp_reserve_send, within the current loop
 * iteration. Pass NULL as `path` for a connected socket. */
void udp_send(struct udp_socket *socket, const struct udp_peer_and_local_address *path, size_t len);
/* Closes the socket. Datagrams already passed to udp_send are still sent, and on_recv is not called
 * again. Call this only once. */
void udp_close(struct udp_socket *socket, void (*on_closed)(struct udp_socket *socket));

#endif
