/* Opens a second listener when the machine's address changes while the node is running.
 *
 * A node that has lost its address can still dial its peers, but if all of them have lost theirs,
 * no node accepts connections. So a node also listens on the address to which its own name in the
 * seeds now resolves or, without a name, on its address on the route to its peers. The first
 * listener stays open, because its address may come back. */
#include "peers/peers_priv.h"

#include "log/log.h"
#include "mem/mem.h"
#include "resolver/reach.h"

struct peers_new_address_listener {
    struct tcp_listener listener;
    struct peers *peers;
};

static void on_second_listener_accept(struct tcp_listener *listener, int fd)
{
    peers_accept(CONTAINER_OF(listener, struct peers_new_address_listener, listener)->peers,
                 listener, fd);
}

static void on_second_listener_closed(struct tcp_listener *listener)
{
    struct peers_new_address_listener *moved =
        CONTAINER_OF(listener, struct peers_new_address_listener, listener);
    struct peers *peers = moved->peers;
    mem_free(moved);
    peers->moved_count--;
    peers_maybe_closed(peers);
}

void peers_move_end(struct peers *peers)
{
    if (peers->second_listener != NULL) {
        tcp_listener_close(&peers->second_listener->listener, on_second_listener_closed);
        peers->second_listener = NULL;
    }
}

void peers_listen_on_new_address(struct peers *peers, const struct net_addr *addr)
{
    const struct net_addr first = peers_listen_addr(peers);
    const struct net_addr current = peers->second_listener != NULL
                                        ? tcp_listener_addr(&peers->second_listener->listener)
                                        : first;
    if (net_addr_is_loopback(addr) || reach_is_local_addr(&first) ||
        reach_is_local_addr(&current)) {
        return;
    }
    char former[NET_ADDR_TEXT_MAX];
    char text[NET_ADDR_TEXT_MAX];
    struct err_note unused = {{0}};
    struct peers_new_address_listener *moved = mem_alloc(sizeof(*moved));
    moved->peers = peers;
    if (tcp_listen(&moved->listener, peers->loop, addr, false, on_second_listener_accept,
                   &unused) != ERR_OK) {
        mem_free(moved); /* the name still points elsewhere; the next lookup tries again */
        return;
    }
    tcp_listener_use_reserve(&moved->listener);
    peers_move_end(peers);
    peers->second_listener = moved;
    peers->moved_count++;
    log_event(LOG_ADDRESS_REPLACED, "configured=%s addr=%s", net_addr_format(&first, former),
              net_addr_format(addr, text));
}

void peers_listen_on_outbound_address(struct peers *peers)
{
    const struct net_addr first = peers_listen_addr(peers);
    if (peers->tls == NULL || reach_is_local_addr(&first)) {
        return;
    }
    for (uint32_t i = 0; i < RAFT_PEERS_MAX; i++) {
        const struct peers_peer *peer = &peers->peers[i];
        struct net_addr addr;
        if (peer->addr.len > 0 && net_addr_toward(&peer->addr, &addr) == ERR_OK &&
            reach_is_not_private_to_public(&first, &addr)) {
            addr = net_addr_with_port(&addr, net_addr_port(&first));
            peers_listen_on_new_address(peers, &addr);
        }
    }
}

struct net_addr peers_moved_addr(const struct peers *peers)
{
    const struct net_addr first = peers_listen_addr(peers);
    return peers->second_listener != NULL && !reach_is_local_addr(&first)
               ? tcp_listener_addr(&peers->second_listener->listener)
               : (struct net_addr){.len = 0};
}
