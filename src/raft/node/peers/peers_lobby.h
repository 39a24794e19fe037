/* Serves the peer port of a node that does not know yet whether it bootstraps or joins a cluster.
 *
 * This bootstrap listener responds to a cluster probe (peers_join.h) with "no cluster", and reports
 * the number that the probe carried in place of a storage id. It tells joining nodes to retry, and
 * rejects all peers. */
#ifndef PEERS_PEERS_LOBBY_H
#define PEERS_PEERS_LOBBY_H

#include "peers/peers.h"

struct peers_bootstrap_cfg {
    const struct secret_ring *secret; /* the cluster secret, as in peers_cfg */
    struct net_addr listen;
    clk_ns duration;
    /* Called for each probe. Returning true closes the listener early. */
    bool (*on_probe)(void *self, uint64_t number);
    void *self;
};

/* Listens for `cfg->duration`, and closes the port again. Blocks. Errors are as for peers_new. */
ERR_CHECKED enum err peers_bootstrap_listen(const struct peers_bootstrap_cfg *cfg,
                                            struct err_note *note);

#endif
