/* Decides whether a new server, whose routes name no initial members, bootstraps or joins.
 *
 * The routes of a full mesh look like those of a server that lists its seeds, so the servers
 * compare them (ADR 0093). Each server queries its routes until one of them has a cluster. A query
 * carries a digest of the sender and of all servers that the sender knows. The server with the
 * lowest address bootstraps once a majority of its servers, counting itself, has shown the same
 * list. No other server of that list ever bootstraps here. */
#include "nats_conf/nats_conf_priv.h"

#include "map/map.h"
#include "peers/peers_join.h"
#include "peers/peers_lobby.h"
#include "process/process.h"
#include "secret/secret.h"

#include <poll.h>
#include <stdio.h>

enum {
    QUERY_PAUSE_MS = 100,
    LISTEN_MS = 1000 /* several pauses, so that every waiting server is heard */
};

struct server_list_agreement_wait {
    const struct conf_route_servers *mesh;
    struct secret_ring ring;
    uint64_t agreeing; /* bit i is set if server i has shown the same list */
};

static uint64_t add_address_to_digest(uint64_t digest, const struct net_addr *addr)
{
    char text[NET_ADDR_TEXT_MAX];
    return hash_bytes((struct hash_seed){digest, 0}, bytes_of_str(net_addr_format(addr, text)));
}

static uint64_t server_list_digest(const struct conf_route_servers *mesh, size_t sender)
{
    uint64_t digest = add_address_to_digest(0, &mesh->all[sender]);
    for (size_t i = 0; i < mesh->count; i++) {
        digest = add_address_to_digest(digest, &mesh->all[i]);
    }
    return digest;
}

static bool majority_agrees_on_server_list(const struct server_list_agreement_wait *wait)
{
    return (size_t)__builtin_popcountll(wait->agreeing) + 1 > wait->mesh->count / 2;
}

static bool record_matching_server_list(void *self, uint64_t digest)
{
    struct server_list_agreement_wait *wait = self;
    for (size_t i = 1; i < wait->mesh->count; i++) {
        wait->agreeing |= digest == server_list_digest(wait->mesh, i) ? 1ULL << i : 0;
    }
    return majority_agrees_on_server_list(wait);
}

/* True if a route has a cluster, or refuses this server. The join request then reports why. */
static bool should_join_now(const struct server_list_agreement_wait *wait)
{
    const struct conf_route_servers *mesh = wait->mesh;
    struct peers_look *cluster = mem_alloc(sizeof(*cluster));
    bool joins = false;
    for (size_t i = 0; i < mesh->count && !joins; i++) {
        struct err_note unused = {{0}};
        if (wait->ring.count == 0 && !net_addr_is_loopback(&mesh->all[i])) {
            joins = true;
        } else if (i != mesh->own) {
            enum err err = peers_look(&wait->ring, &mesh->all[i],
                                      server_list_digest(mesh, mesh->own), cluster, &unused);
            joins = err == ERR_OK ? cluster->cluster_id != 0 : err != ERR_TIMEOUT;
        }
    }
    mem_free(cluster);
    return joins;
}

enum err conf_await_bootstrap_or_join(const struct nats_conf *conf,
                                      const struct conf_route_servers *mesh, bool *ret_bootstraps,
                                      struct err_note *note)
{
    const struct raw_cluster_settings *cluster = &conf->config.cluster;
    struct server_list_agreement_wait wait = {.mesh = mesh};
    const struct peers_bootstrap_cfg lobby = {.secret = &wait.ring,
                                              .listen = mesh->listen,
                                              .duration = CLK_MS(LISTEN_MS),
                                              .on_probe = record_matching_server_list,
                                              .self = &wait};
    if (cluster->secret_file != NULL) {
        TRY(secret_file_read(cluster->secret_file, &wait.ring, note));
    }
    enum err err = ERR_OK;
    bool bootstraps = false;
    for (bool is_first = true; err == ERR_OK && !should_join_now(&wait); is_first = false) {
        if (majority_agrees_on_server_list(&wait)) {
            bootstraps = true;
            break;
        }
        if (is_first) {
            char text[NET_ADDR_TEXT_MAX];
            (void)fprintf(stderr,
                          "waiting for a cluster at the routes %s; in a new full mesh, %s and at "
                          "least %zu more of its servers must run\n",
                          cluster->seeds, net_addr_format(&mesh->all[0], text), mesh->count / 2);
        }
        if (process_is_told_to_stop()) {
            err = err_note_set(note, ERR_TIMEOUT, "stopped while waiting for the routes");
        } else if (mesh->own == 0) {
            err = peers_bootstrap_listen(&lobby, note);
        } else {
            (void)poll(NULL, 0, QUERY_PAUSE_MS);
        }
    }
    secret_forget(&wait.ring);
    TRY(err);
    *ret_bootstraps = bootstraps;
    return ERR_OK;
}
