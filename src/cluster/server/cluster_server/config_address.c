/* Determines this node's peer address and ID from the configuration, the data directory and name
 * lookups. */
#include "cluster_server/config_address.h"

#include "cluster_server/cluster_server_priv.h"
#include "disk/disk.h"
#include "disk/identity.h"
#include "log/log.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "resolver/reach.h"
#include "resolver/resolver.h"
#include "text/text.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    /* a container's DNS name may appear only after the container has started */
    OWN_NAME_WAIT_S = 60
};

/* ---- the data directory ---------------------------------------------------------------------- */

/* Returns the node ID stored in the directory `data`, or 0 if it belongs to no cluster. Also reads
 * the known peers into `stored` unless that is NULL; the list is empty if the file `peers` is
 * missing or corrupt. */
static uint32_t read_stored_node_id(const char *data, struct node_peers *stored)
{
    struct disk_loop *disk = NULL;
    struct identity identity = {0};
    struct err_note unused = {{0}};
    long holder = 0;
    if (data == NULL || disk_look_open(data, &disk, &holder, &unused) != ERR_OK) {
        return 0;
    }
    enum err err = identity_read(disk_loop_base(disk), &identity, &unused);
    if (stored != NULL && node_peer_file_read(disk_loop_base(disk), stored, &unused) != ERR_OK) {
        stored->count = 0;
    }
    disk_loop_close(disk);
    return err == ERR_OK && identity.cluster_id != 0 ? identity.node_id : 0;
}

uint32_t config_member_id(const char *data)
{
    return read_stored_node_id(data, NULL);
}

/* ---- this machine ---------------------------------------------------------------------------- */

enum err config_resolve_to_local_address(const char *host, uint16_t port, struct net_addr *ret_addr,
                                         struct err_note *note)
{
    struct net_addr addrs[RESOLVER_TRIED_MAX];
    const struct net_addr *best = NULL;
    char ip[NET_IP_TEXT_MAX];
    size_t count = 0;
    TRY(resolver_resolve(host, port, addrs, &count, note));
    for (size_t i = 0; i < count; i++) {
        bool is_better =
            best == NULL || (net_addr_is_loopback(best) && !net_addr_is_loopback(&addrs[i]));
        best = is_better && reach_is_local_addr(&addrs[i]) ? &addrs[i] : best;
    }
    if (best == NULL) {
        return err_note_set(note, ERR_NOT_FOUND, "%s resolves to %s, which is not on this machine",
                            host, net_ip_format(&addrs[0], ip));
    }
    *ret_addr = *best;
    return ERR_OK;
}

/* Finds a replacement for the lost address `former`: the first address of that family on a running
 * interface that is not loopback or IPv6 link-local and that reach_is_not_private_to_public
 * accepts. */
static bool find_replacement_local_address(const struct net_addr *former, struct net_addr *ret_addr)
{
    const int family = former->len > 0 ? former->sa.any.sa_family : AF_INET;
    struct ifaddrs *all = NULL;
    bool found = false;
    if (getifaddrs(&all) != 0) {
        return false;
    }
    for (const struct ifaddrs *at = all; at != NULL && !found; at = at->ifa_next) {
        if (at->ifa_addr == NULL || at->ifa_addr->sa_family != family ||
            (at->ifa_flags & (IFF_RUNNING | IFF_LOOPBACK)) != IFF_RUNNING) {
            continue;
        }
        struct net_addr addr = {.len = family == AF_INET ? sizeof(addr.sa.v4) : sizeof(addr.sa.v6)};
        memcpy(&addr.sa, at->ifa_addr, addr.len);
        found = (family == AF_INET || !IN6_IS_ADDR_LINKLOCAL(&addr.sa.v6.sin6_addr)) &&
                reach_is_not_private_to_public(former, &addr);
        *ret_addr = found ? addr : *ret_addr;
    }
    freeifaddrs(all);
    return found;
}

/* Finds the local address on the route to the first entry of `others` ("[ID=]HOST:PORT,...") that
 * is on another machine. */
static bool local_address_toward_peers(const char *others, struct net_addr *ret_addr)
{
    struct bytes rest = bytes_of_str(others != NULL ? others : "");
    enum err err = ERR_OK;
    for (struct bytes one; err != ERR_TIMEOUT && rest.len > 0 && text_next_item(&rest, &one);) {
        struct net_addr addrs[RESOLVER_TRIED_MAX];
        struct err_note unused = {{0}};
        char host[NODE_HOST_PORT_MAX];
        uint16_t port = 0;
        size_t count = 0;
        size_t equals = bytes_find(one, '=');
        one = bytes_from(one, equals < one.len ? equals + 1 : 0);
        err = text_parse_host_port(one, host, sizeof(host), &port);
        if (err == ERR_OK) {
            err = resolver_resolve(host, port, addrs, &count, &unused);
        }
        for (size_t i = 0; err == ERR_OK && i < count; i++) {
            if (!reach_is_local_addr(&addrs[i]) && net_addr_toward(&addrs[i], ret_addr) == ERR_OK) {
                return true;
            }
        }
    }
    return false;
}

static bool local_address_toward_stored_peers(const struct node_peers *stored,
                                              const struct net_addr *former,
                                              struct net_addr *ret_addr)
{
    for (uint32_t i = 0; i < stored->count; i++) {
        struct net_addr addr;
        if (net_addr_parse(bytes_of_str(stored->list[i].peer_addr), &addr) == ERR_OK &&
            net_addr_toward(&addr, ret_addr) == ERR_OK &&
            reach_is_not_private_to_public(former, ret_addr)) {
            return true;
        }
    }
    return false;
}

bool config_member_address(const char *data, const char *others, uint16_t port,
                           struct net_addr *ret_addr)
{
    struct node_peers *stored = mem_alloc(sizeof(*stored));
    struct net_addr former = {.len = 0};
    struct net_addr addr = {.len = 0};
    uint32_t id = read_stored_node_id(data, stored);
    for (uint32_t i = 0; i < stored->count; i++) {
        if (stored->list[i].id == id &&
            net_addr_parse(bytes_of_str(stored->list[i].peer_addr), &addr) == ERR_OK) {
            former = addr;
        }
    }
    bool has_former = reach_is_local_addr(&former);
    bool found = id != 0 && !(has_former && !net_addr_is_loopback(&former)) &&
                 local_address_toward_peers(others, &addr) &&
                 reach_is_not_private_to_public(&former, &addr);
    if (!found && id != 0) {
        addr = former;
        found = has_former || local_address_toward_stored_peers(stored, &former, &addr) ||
                find_replacement_local_address(&former, &addr);
    }
    mem_free(stored);
    if (found) {
        *ret_addr = net_addr_with_port(&addr, port);
    }
    return found;
}

/* ---- the node's entry in --peers ------------------------------------------------------------- */

/* Parses the next "ID=HOST:PORT" entry of --peers. Returns false at the end of the list. A
 * malformed entry gets the ID 0; config_parse_peers_or_join reports the error. */
static bool next_peer_entry(struct bytes *rest, uint64_t *ret_id, char text[NODE_HOST_PORT_MAX])
{
    struct bytes one;
    if (rest->len == 0 || !text_next_item(rest, &one)) {
        return false;
    }
    size_t equals = bytes_find(one, '=');
    if (equals == one.len || text_parse_u64(bytes_of(one.data, equals), ret_id) != ERR_OK ||
        *ret_id > NODE_ID_MAX ||
        bytes_to_cstr(bytes_from(one, equals + 1), text, NODE_HOST_PORT_MAX) != ERR_OK) {
        *ret_id = 0;
    }
    return true;
}

static bool find_peer_entry(const struct raw_cluster_settings *config, uint64_t wanted,
                            char text[NODE_HOST_PORT_MAX])
{
    struct bytes rest = bytes_of_str(config->peers != NULL ? config->peers : "");
    for (uint64_t id = 0; wanted != 0 && next_peer_entry(&rest, &id, text);) {
        if (id == wanted) {
            return true;
        }
    }
    return false;
}

/* Returns whether the --peers entry `text` refers to the --peer-listen address or, without that
 * flag, is a host name of this machine. */
static bool is_own_peer_entry(const struct raw_cluster_settings *config, const char *text)
{
    struct err_note unused = {{0}};
    struct net_addr listen;
    struct net_addr addr;
    char host[NODE_HOST_PORT_MAX];
    uint16_t port = 0;
    if (config->peer_listen != NULL && strcmp(config->peer_listen, text) == 0) {
        return true;
    }
    if (!config_split_hostname_and_port(text, host, &port) ||
        config_resolve_to_local_address(host, port, &addr, &unused) != ERR_OK) {
        return false;
    }
    return config->peer_listen == NULL ||
           (net_addr_parse(bytes_of_str(config->peer_listen), &listen) == ERR_OK &&
            net_addr_eq(&listen, &addr));
}

/* Determines this node's ID when --id is not given. The ID in the data directory comes first: if
 * machines have swapped addresses, matching by address would yield another node's ID. */
static uint64_t find_own_id(const struct raw_cluster_settings *config)
{
    struct bytes rest = bytes_of_str(config->peers);
    char text[NODE_HOST_PORT_MAX];
    uint64_t own = config_member_id(config->data);
    uint32_t matches = 0;
    if (find_peer_entry(config, own, text)) {
        return own;
    }
    for (uint64_t id = 0; next_peer_entry(&rest, &id, text);) {
        if (id != 0 && is_own_peer_entry(config, text)) {
            own = id;
            matches++;
        }
    }
    return matches == 1 ? own : CONFIG_ID_UNSET;
}

/* ---- the node's address ---------------------------------------------------------------------- */

bool config_split_hostname_and_port(const char *text, char host[NODE_HOST_PORT_MAX],
                                    uint16_t *ret_port)
{
    struct net_addr addr;
    struct bytes whole = text_trim(bytes_of_str(text));
    return text_parse_host_port(whole, host, NODE_HOST_PORT_MAX, ret_port) == ERR_OK &&
           *ret_port != 0 && resolver_is_host(bytes_of_str(host)) &&
           net_addr_make(bytes_of_str(host), *ret_port, &addr) != ERR_OK;
}

static const char *configured_peer_list(const struct raw_cluster_settings *config)
{
    return config->peers != NULL ? config->peers : config->join;
}

static bool replace_lost_peer_address(const struct raw_cluster_settings *config, const char *text,
                                      uint16_t port, struct net_addr *ret_addr)
{
    char found[NET_ADDR_TEXT_MAX];
    if (!config_member_address(config->data, configured_peer_list(config), port, ret_addr)) {
        return false;
    }
    if (config->starts_server) {
        log_event(LOG_ADDRESS_REPLACED, "configured=%s addr=%s", text,
                  net_addr_format(ret_addr, found));
    }
    return true;
}

static enum err resolve_own_name(const struct raw_cluster_settings *config, const char *host,
                                 uint16_t port, struct net_addr *ret_addr, struct err_note *note)
{
    struct net_addr routed;
    enum err err = config_resolve_to_local_address(host, port, ret_addr, note);
    if (err != ERR_OK && replace_lost_peer_address(config, host, port, ret_addr)) {
        return ERR_OK;
    }
    if (err != ERR_OK && config->starts_server) {
        (void)fprintf(stderr, "%s; trying again for %d s\n", note->text, OWN_NAME_WAIT_S);
    }
    clk_ns until = loop_clock() + CLK_S(OWN_NAME_WAIT_S);
    while (err != ERR_OK && config->starts_server && loop_clock() < until) {
        (void)sleep(1);
        err = config_resolve_to_local_address(host, port, ret_addr, note);
    }
    /* Debian maps the machine's own name to 127.0.1.1, which other nodes cannot reach, so look for
     * a routable address. */
    if (err == ERR_OK && net_addr_is_loopback(ret_addr) && config->secret_file != NULL &&
        (local_address_toward_peers(configured_peer_list(config), &routed) ||
         config_member_address(config->data, NULL, port, &routed)) &&
        !net_addr_is_loopback(&routed)) {
        *ret_addr = net_addr_with_port(&routed, port);
    }
    return err;
}

static bool is_on_lost_address(const struct raw_cluster_settings *config,
                               const struct net_addr *addr)
{
    const struct net_addr lost = net_addr_with_port(&config->lost_addr, net_addr_port(addr));
    return config->lost_addr.len > 0 && net_addr_eq(&lost, addr);
}

/* Only the host of the lost peer address is replaced. Other addresses that the machine lacks remain
 * errors, since they may belong to a different network than the peers use. */
enum err config_parse_listener_address(const struct raw_cluster_settings *config, const char *flag,
                                       const char *text, struct net_addr *ret_addr,
                                       struct err_note *note)
{
    struct net_addr peer;
    enum err err = config_parse_address_flag(flag, text, ret_addr, note);
    if (err == ERR_OK && is_on_lost_address(config, ret_addr) &&
        net_addr_parse(bytes_of_str(config->peer_listen), &peer) == ERR_OK) {
        *ret_addr = net_addr_with_port(&peer, net_addr_port(ret_addr));
    }
    return err;
}

static void note_lost_address(struct raw_cluster_settings *config, const struct net_addr *lost)
{
    struct net_addr advertised;
    config->lost_addr = *lost;
    if (config->advertise != NULL &&
        net_addr_make(bytes_of_str(config->advertise), 1, &advertised) == ERR_OK &&
        is_on_lost_address(config, &advertised)) {
        config->advertise = NULL;
    }
}

enum err config_resolve_own_peer_address(struct raw_cluster_settings *config,
                                         char own[NODE_HOST_PORT_MAX], struct err_note *note)
{
    char host[NODE_HOST_PORT_MAX];
    struct err_note why = {{0}};
    struct net_addr given;
    struct net_addr addr;
    uint16_t port = 0;
    if (config->id == CONFIG_ID_UNSET && config->peers != NULL) {
        config->id = find_own_id(config);
    }
    const char *flag = config->peer_listen != NULL ? "peer-listen" : "peers";
    const char *text = config->peer_listen != NULL                ? config->peer_listen
                       : find_peer_entry(config, config->id, own) ? own
                                                                  : NULL;
    if (text != NULL && config_split_hostname_and_port(text, host, &port)) {
        if (resolve_own_name(config, host, port, &addr, &why) != ERR_OK) {
            return err_note_set(note, ERR_BAD_INPUT, "--%s: %s: use this machine's name or address",
                                flag, why.text);
        }
    } else if (text == NULL || config->peer_everywhere ||
               net_addr_parse(bytes_of_str(text), &given) != ERR_OK ||
               reach_is_local_addr(&given) ||
               !replace_lost_peer_address(config, text, net_addr_port(&given), &addr)) {
        return ERR_OK;
    } else {
        note_lost_address(config, &given);
    }
    config->peer_listen = net_addr_format(&addr, own);
    return config_plan_node_address(config, flag, own, &addr, note);
}
