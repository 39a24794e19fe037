/* Determines the node ID of a server that has an empty store while its cluster already exists.
 *
 * The initial members get their IDs in address order. After addresses have changed, that numbering
 * could give this server another member's ID, so the ID is requested from the running members
 * instead. */
#include "nats_conf/nats_conf_priv.h"

#include "mem/mem.h"
#include "peers/peers_join.h"
#include "secret/secret.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Queries the servers in `others` and stores the first description of a cluster with three or more
 * members in `cluster`. Returns false if no server knows such a cluster. */
static bool find_existing_cluster(const struct config *config, const struct net_addr *others,
                                  size_t count, struct peers_look *cluster)
{
    struct secret_ring ring = {.count = 0};
    struct err_note unused = {{0}};
    bool found = false;
    if (config->cluster.secret_file != NULL &&
        secret_file_read(config->cluster.secret_file, &ring, &unused) != ERR_OK) {
        return false; /* the error is reported later, when the node starts */
    }
    for (size_t i = 0; i < count && !found; i++) {
        found = (ring.count > 0 || net_addr_is_loopback(&others[i])) &&
                peers_look(&ring, &others[i], 0, cluster, &unused) == ERR_OK &&
                cluster->cluster_id != 0 && cluster->count >= 3;
    }
    secret_forget(&ring);
    return found;
}

/* Returns this server's former node ID, matched by name or else by address. Returns 0 if the server
 * is new. */
static raft_node_id find_former_node_id(const struct nats_conf *conf,
                                        const struct peers_look *cluster)
{
    const char *name = conf->config.cluster.name != NULL ? conf->config.cluster.name : conf->name;
    raft_node_id id = 0;
    for (uint32_t i = 0; i < cluster->count; i++) {
        const struct peers_seen *member = &cluster->members[i];
        if (name != NULL && strcmp(member->name, name) == 0) {
            return member->id;
        }
        id = strcmp(member->addr, conf->config.cluster.peer_listen) == 0 ? member->id : id;
    }
    return id;
}

/* Sets config.id, and sets config.peers to this server plus two or four other members, because
 * --peers accepts only such counts. The node learns about the remaining members later. */
static void set_id_and_peers(struct nats_conf *conf, const struct peers_look *cluster,
                             raft_node_id id)
{
    struct buf list;
    uint32_t left = cluster->count >= 5 ? 4 : 2;
    buf_init(&list, sizeof(*cluster));
    enum err err = buf_printf(&list, "%u=%s", id, conf->config.cluster.peer_listen);
    for (uint32_t i = 0; i < cluster->count && left > 0 && err == ERR_OK; i++) {
        if (cluster->members[i].id != id) {
            err = buf_printf(&list, ",%u=%s", cluster->members[i].id, cluster->members[i].addr);
            left--;
        }
    }
    conf->config.cluster.id = id;
    conf->config.cluster.peers = conf_copy_string(conf, buf_bytes(&list));
    buf_done(&list);
}

enum conf_rejoin_result conf_plan_rejoin(struct nats_conf *conf, const struct net_addr *others,
                                         size_t count)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/identity", conf->config.cluster.data);
    struct peers_look *cluster = mem_alloc(sizeof(*cluster));
    enum conf_rejoin_result result = CONF_REJOIN_NO_CLUSTER;
    if (access(path, F_OK) != 0 && find_existing_cluster(&conf->config, others, count, cluster)) {
        raft_node_id id = find_former_node_id(conf, cluster);
        result = id != 0 ? CONF_REJOIN_PLANNED : CONF_REJOIN_AS_NEW;
        if (id != 0) {
            set_id_and_peers(conf, cluster, id);
        }
    }
    mem_free(cluster);
    return result;
}
