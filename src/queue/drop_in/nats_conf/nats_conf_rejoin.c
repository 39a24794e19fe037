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
static bool look_for_cluster(const struct config *config, const struct net_addr *others,
                             size_t count, struct peers_look *look)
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
                peers_look(&ring, &others[i], 0, look, &unused) == ERR_OK &&
                look->cluster_id != 0 && look->count >= 3;
    }
    secret_forget(&ring);
    return found;
}

/* Returns this server's former node ID, matched by name or else by address. Returns 0 if the server
 * is new. */
static raft_node_id former_id(const struct nats_conf *conf, const struct peers_look *look)
{
    const char *name = conf->config.cluster.name != NULL ? conf->config.cluster.name : conf->name;
    raft_node_id id = 0;
    for (uint32_t i = 0; i < look->count; i++) {
        const struct peers_seen *member = &look->members[i];
        if (name != NULL && strcmp(member->name, name) == 0) {
            return member->id;
        }
        id = strcmp(member->addr, conf->config.cluster.peer_listen) == 0 ? member->id : id;
    }
    return id;
}

/* Sets config.id, and sets config.peers to this server plus two or four other members, because
 * --peers accepts only such counts. The node learns about the remaining members later. */
static void name_members(struct nats_conf *conf, const struct peers_look *look, raft_node_id id)
{
    struct buf list;
    uint32_t left = look->count >= 5 ? 4 : 2;
    buf_init(&list, sizeof(*look));
    enum err err = buf_printf(&list, "%u=%s", id, conf->config.cluster.peer_listen);
    for (uint32_t i = 0; i < look->count && left > 0 && err == ERR_OK; i++) {
        if (look->members[i].id != id) {
            err = buf_printf(&list, ",%u=%s", look->members[i].id, look->members[i].addr);
            left--;
        }
    }
    conf->config.cluster.id = id;
    conf->config.cluster.peers = conf_keep(conf, buf_bytes(&list));
    buf_done(&list);
}

enum conf_rejoin conf_rejoin(struct nats_conf *conf, const struct net_addr *others, size_t count)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/identity", conf->config.cluster.data);
    struct peers_look *look = mem_alloc(sizeof(*look));
    enum conf_rejoin result = CONF_REJOIN_NO_CLUSTER;
    if (access(path, F_OK) != 0 && look_for_cluster(&conf->config, others, count, look)) {
        raft_node_id id = former_id(conf, look);
        result = id != 0 ? CONF_REJOIN_PLANNED : CONF_REJOIN_AS_NEW;
        if (id != 0) {
            name_members(conf, look, id);
        }
    }
    mem_free(look);
    return result;
}
