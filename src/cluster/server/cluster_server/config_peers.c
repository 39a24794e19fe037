/* Validates the settings that list other nodes: the initial members of a new cluster (--peers), or
 * members of a running cluster (--join). */
#include "cluster_server/cluster_server_priv.h"

#include "cluster_server/config_address.h"
#include "text/text.h"

#include <stdio.h>
#include <string.h>

/* Validates another node's address in `text` and normalizes it in place. A host name is not
 * resolved here; the node resolves it later. */
static enum err normalize_peer_address(const struct raw_cluster_settings *config, const char *flag,
                                       char text[NODE_HOST_PORT_MAX], struct err_note *note)
{
    char host[NODE_HOST_PORT_MAX];
    struct net_addr addr;
    uint16_t port = 0;
    if (config_split_hostname_and_port(text, host, &port)) {
        (void)snprintf(text, NODE_HOST_PORT_MAX, "%.249s:%u", host, port);
        return ERR_OK;
    }
    TRY(config_plan_node_address(config, flag, text, &addr, note));
    (void)net_addr_format(&addr, text);
    return ERR_OK;
}

static enum err parse_initial_member(const struct raw_cluster_settings *config, struct bytes text,
                                     struct node_cfg *cfg, struct err_note *note)
{
    size_t equals = bytes_find(text, '=');
    uint64_t id = 0;
    char peer[NODE_HOST_PORT_MAX];
    if (equals == text.len || text_parse_u64(bytes_of(text.data, equals), &id) != ERR_OK ||
        id == 0 || id > NODE_ID_MAX ||
        bytes_to_cstr(bytes_from(text, equals + 1), peer, sizeof(peer)) != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "--peers: \"%.*s\" is not an entry like 1=127.0.0.1:8300",
                            BYTES_PRINT(text));
    }
    TRY(normalize_peer_address(config, "peers", peer, note));
    if (cfg->peer_count == NODE_PEERS_MAX) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "--peers: a new cluster must have 1, 3 or 5 nodes");
    }
    for (uint32_t i = 0; i < cfg->peer_count; i++) {
        if (cfg->peers[i].id == id || strcmp(cfg->peers[i].peer_addr, peer) == 0) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "--peers: node %u or address %s is listed twice", (unsigned)id,
                                peer);
        }
    }
    struct node_founder *to = &cfg->peers[cfg->peer_count++];
    to->id = (raft_node_id)id;
    memcpy(to->peer_addr, peer, sizeof(to->peer_addr));
    return ERR_OK;
}

/* Sets cfg->id from the --peers entry whose address equals this node's peer address. */
static enum err derive_own_id_from_peers(struct node_cfg *cfg, struct err_note *note)
{
    for (uint32_t i = 0; i < cfg->peer_count; i++) {
        if (strcmp(cfg->peers[i].peer_addr, cfg->peer_addr) == 0) {
            cfg->id = cfg->peers[i].id;
            return ERR_OK;
        }
    }
    return err_note_set(
        note, ERR_BAD_INPUT,
        "--peers does not list this node (--peer-listen %s): set --id, or correct the address",
        cfg->peer_addr);
}

/* Checks this node's own entry in --peers against its peer address. The entry may differ if it is a
 * host name, or the former address of an existing member. */
static enum err check_own_peer_entry(struct node_cfg *cfg, struct err_note *note)
{
    for (uint32_t i = 0; i < cfg->peer_count; i++) {
        if (cfg->peers[i].id != cfg->id) {
            continue;
        }
        char host[NODE_HOST_PORT_MAX];
        uint16_t port = 0;
        if (config_split_hostname_and_port(cfg->peers[i].peer_addr, host, &port)) {
            return ERR_OK;
        }
        if (strcmp(cfg->peers[i].peer_addr, cfg->peer_addr) == 0 ||
            config_member_id(cfg->data_dir) == cfg->id) {
            memcpy(cfg->peers[i].peer_addr, cfg->peer_addr, sizeof(cfg->peer_addr));
            return ERR_OK;
        }
        return err_note_set(note, ERR_BAD_INPUT,
                            "--peers lists node %u at %s, but --peer-listen is %s", cfg->id,
                            cfg->peers[i].peer_addr, cfg->peer_addr);
    }
    return err_note_set(note, ERR_BAD_INPUT, "--peers does not list this node (--id %u)", cfg->id);
}

static enum err parse_join_addresses(const struct raw_cluster_settings *config,
                                     struct node_cfg *cfg, struct err_note *note)
{
    if (config->peers != NULL) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "--peers and --join cannot be combined: use --peers for a new cluster, "
                            "or --join for a running one");
    }
    cfg->worker = config->worker;
    struct bytes rest = bytes_of_str(config->join);
    for (struct bytes one; text_next_item(&rest, &one);) {
        char text[NODE_HOST_PORT_MAX];
        if (bytes_to_cstr(one, text, sizeof(text)) != ERR_OK) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "--join: an address is too long: the limit is %zu bytes",
                                sizeof(text) - 1);
        }
        TRY(normalize_peer_address(config, "join", text, note));
        if (strcmp(text, cfg->peer_addr) == 0 && config_member_id(cfg->data_dir) == 0) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "--join: %s is this node's own peer address: set a different one "
                                "with --peer-listen",
                                text);
        }
        const size_t used = strlen(cfg->joins);
        const int len = snprintf(cfg->joins + used, sizeof(cfg->joins) - used, "%s%s",
                                 used > 0 ? "," : "", text);
        if (used + (size_t)len > NODE_JOIN_TEXT_MAX) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "--join: the addresses exceed the limit of %d bytes; one reachable "
                                "member is enough",
                                NODE_JOIN_TEXT_MAX);
        }
        cfg->join_count++;
    }
    return ERR_OK;
}

enum err config_parse_peers_or_join(const struct raw_cluster_settings *config, struct node_cfg *cfg,
                                    struct err_note *note)
{
    cfg->seeds = config->seeds;
    if (config->join != NULL) {
        return parse_join_addresses(config, cfg, note);
    }
    if (config->worker) {
        return err_note_set(note, ERR_BAD_INPUT, "--non-voter requires --join HOST:PORT");
    }
    if (config->peers == NULL) {
        cfg->peer_count = 1;
        cfg->peers[0].id = cfg->id;
        memcpy(cfg->peers[0].peer_addr, cfg->peer_addr, sizeof(cfg->peer_addr));
        return ERR_OK;
    }
    struct bytes rest = bytes_of_str(config->peers);
    for (struct bytes one; text_next_item(&rest, &one);) {
        TRY(parse_initial_member(config, one, cfg, note));
    }
    if (cfg->peer_count != 1 && cfg->peer_count != 3 && cfg->peer_count != 5) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "--peers: a new cluster must have 1, 3 or 5 nodes, not %u",
                            cfg->peer_count);
    }
    return cfg->id == 0 ? derive_own_id_from_peers(cfg, note) : check_own_peer_entry(cfg, note);
}
