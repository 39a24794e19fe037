/* Tracks the known servers, encodes and parses discovery messages, and decides when servers form or
 * join a cluster. */
#include "agent_sync/server_list.h"

#include "json_in/json_member.h"
#include "text/text.h"
#include "json/json_out.h"

#include <stdio.h>
#include <stdlib.h>

#define REACHABLE_WINDOW CLK_S(3)
#define FORGOTTEN        CLK_S(3600)

enum {
    FOUNDERS_MAX = 5
};

void server_list_init(struct server_list *servers, const struct known_server *self,
                      const char *datacenter)
{
    *servers = (struct server_list){
        .lock = PTHREAD_MUTEX_INITIALIZER, .self = *self, .datacenter = datacenter};
}

void server_list_destroy(struct server_list *servers)
{
    (void)pthread_mutex_destroy(&servers->lock);
}

static int compare_addresses(const void *a, const void *b)
{
    char first[NET_ADDR_TEXT_MAX];
    char second[NET_ADDR_TEXT_MAX];
    return strcmp(net_addr_format(a, first), net_addr_format(b, second));
}

static struct known_server *find_server(struct server_list *servers,
                                        const struct net_addr *frontend)
{
    for (size_t i = 0; i < servers->count; i++) {
        if (net_addr_eq(&servers->servers[i].frontend, frontend)) {
            return &servers->servers[i];
        }
    }
    return NULL;
}

/* Returns the server list entry for the address `frontend`, adding it if needed. Returns NULL if
 * the address is empty, is this server's own or is unreachable from a loopback-only server, or if
 * the server list is full. */
static struct known_server *find_or_add_server(struct server_list *servers,
                                               const struct net_addr *frontend, clk_ns now)
{
    struct known_server *server = find_server(servers, frontend);
    bool out_of_reach =
        net_addr_is_loopback(&servers->self.peer) && !net_addr_is_loopback(frontend);
    if (frontend->len == 0 || net_addr_eq(frontend, &servers->self.frontend) ||
        (server == NULL &&
         (servers->count == SERVER_LIST_MAX || (out_of_reach && servers->self.frontend.len > 0)))) {
        return NULL;
    }
    if (server == NULL) {
        server = &servers->servers[servers->count++];
        *server = (struct known_server){.frontend = *frontend};
    }
    server->last_mentioned_at = now;
    return server;
}

void server_list_add(struct server_list *servers, const struct net_addr *frontend, clk_ns now)
{
    (void)pthread_mutex_lock(&servers->lock);
    (void)find_or_add_server(servers, frontend, now);
    (void)pthread_mutex_unlock(&servers->lock);
}

size_t server_list_addresses(struct server_list *servers, bool running,
                             struct net_addr ret_frontends[SERVER_LIST_MAX])
{
    size_t count = 0;
    (void)pthread_mutex_lock(&servers->lock);
    for (size_t i = 0; i < servers->count; i++) {
        if (!running || (servers->servers[i].runs && servers->servers[i].answered)) {
            ret_frontends[count++] = servers->servers[i].frontend;
        }
    }
    (void)pthread_mutex_unlock(&servers->lock);
    return count;
}

bool server_list_is_incomplete(struct server_list *servers)
{
    (void)pthread_mutex_lock(&servers->lock);
    bool is_incomplete = servers->count == 1 && servers->servers[0].has_others;
    (void)pthread_mutex_unlock(&servers->lock);
    return is_incomplete;
}

/* Returns whether `server` counts as reachable. A server that has contacted this process counts
 * until it is contacted in return, because a running server's rounds are far apart. */
static bool is_server_reachable(const struct known_server *server, clk_ns now)
{
    return server->answered ||
           (server->last_message_at != 0 &&
            (!server->contacted || now < server->last_message_at + REACHABLE_WINDOW));
}

/* Returns the address of the server that should bootstrap the cluster: the lowest address among the
 * eligible reachable servers. Its len is 0 if no server is eligible. */
static struct net_addr choose_bootstrap_server(const struct server_list *servers, clk_ns now)
{
    struct net_addr choice =
        servers->self.expects > 0 ? servers->self.frontend : (struct net_addr){.len = 0};
    for (size_t i = 0; i < servers->count; i++) {
        const struct known_server *server = &servers->servers[i];
        if (is_server_reachable(server, now) && server->expects > 0 &&
            (choice.len == 0 || compare_addresses(&server->frontend, &choice) < 0)) {
            choice = server->frontend;
        }
    }
    return choice;
}

uint32_t server_list_initial_member_id(struct bytes founders, const struct net_addr *peer)
{
    uint32_t id = 1;
    for (struct bytes one; founders.len > 0 && text_next_item(&founders, &one); id++) {
        struct net_addr addr;
        size_t equals = bytes_find(one, '=');
        if (equals < one.len && net_addr_parse(bytes_from(one, equals + 1), &addr) == ERR_OK &&
            net_addr_eq(&addr, peer)) {
            return id;
        }
    }
    return 0;
}

/* ---- messages -------------------------------------------------------------------------------- */

/* Appends a discovery message to `to`. Agents are also sent the unreachable servers: the servers
 * may just have missed each other at startup, and an agent must not be left with only one. Servers
 * are not sent these entries, or they would keep each other from ever forgetting a server. */
static enum err write_discovery_message(const struct server_list *servers, const char *founders,
                                        bool to_agent, clk_ns now, struct buf *to)
{
    char text[NET_ADDR_TEXT_MAX];
    struct net_addr choice = choose_bootstrap_server(servers, now);
    struct json_out out;
    json_out_init(&out, to, false);
    json_out_object(&out);
    json_out_field_str(&out, "datacenter", servers->datacenter);
    if (servers->self.frontend.len > 0) {
        json_out_field_str(&out, "door", net_addr_format(&servers->self.frontend, text));
        json_out_field_str(&out, "peer", net_addr_format(&servers->self.peer, text));
        json_out_field_u64(&out, "expects", servers->self.expects);
        json_out_field_bool(&out, "runs", servers->self.runs);
        json_out_field_bool(&out, "has_others", servers->self.has_others);
        json_out_field_str(&out, "choice",
                           servers->self.never_votes ? "" : net_addr_format(&choice, text));
        json_out_field_str(&out, "founders", founders);
        json_out_field_array(&out, "hears");
        for (size_t i = 0; i < servers->count; i++) {
            if (to_agent || is_server_reachable(&servers->servers[i], now)) {
                json_out_str(&out, net_addr_format(&servers->servers[i].frontend, text));
            }
        }
        json_out_array_end(&out);
    }
    json_out_object_end(&out);
    return out.err;
}

/* Parses a JSON string as a server address. The result has len 0 if the address is invalid or
 * unspecified. */
static struct net_addr parse_server_address(const json_t *value)
{
    struct net_addr addr;
    return net_addr_parse(json_in_text(value), &addr) == ERR_OK && !net_addr_is_any(&addr)
               ? addr
               : (struct net_addr){.len = 0};
}

static enum err parse_discovery_message(const struct server_list *servers, struct bytes text,
                                        json_t **ret_message, struct err_note *note)
{
    if (text.len > SERVER_LIST_MESSAGE_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "the value is too long: the limit is %d bytes",
                            (int)SERVER_LIST_MESSAGE_MAX);
    }
    TRY(json_in_parse(text, 2, ret_message, note));
    struct bytes peer_datacenter = json_member_text(*ret_message, "datacenter");
    enum err err = ERR_OK;
    if (!bytes_eq_nocase(peer_datacenter, bytes_of_str(servers->datacenter))) {
        err = err_note_set(note, ERR_MISMATCH,
                           "the datacenter is \"%s\" on this node, but \"%.*s\" on the other",
                           servers->datacenter, BYTES_PRINT(peer_datacenter));
        json_decref(*ret_message);
    }
    return err;
}

/* Updates the server list from a server's message about itself and the servers it can reach.
 * Returns the sender's entry, or NULL if the sender cannot be added. */
static struct known_server *update_from_message(struct server_list *servers, const json_t *message,
                                                clk_ns now)
{
    const json_t *reachable = json_object_get(message, "hears");
    struct net_addr frontend = parse_server_address(json_object_get(message, "door"));
    struct net_addr peer = parse_server_address(json_object_get(message, "peer"));
    struct net_addr choice = parse_server_address(json_object_get(message, "choice"));
    struct known_server *server =
        peer.len == 0 ? NULL : find_or_add_server(servers, &frontend, now);
    if (server == NULL) {
        return NULL;
    }
    server->peer = peer;
    server->expects = (uint32_t)json_integer_value(json_object_get(message, "expects"));
    server->runs = json_member_is_true(message, "runs");
    server->has_others = json_member_is_true(message, "has_others");
    server->chooses_us = choice.len > 0 && net_addr_eq(&choice, &servers->self.frontend);
    server->last_message_at = now;
    for (size_t i = 0; i < json_array_size(reachable); i++) {
        struct net_addr other = parse_server_address(json_array_get(reachable, i));
        (void)find_or_add_server(servers, &other, now);
    }
    return server;
}

enum err server_list_write_discovery_request(struct server_list *servers, clk_ns now,
                                             struct buf *to)
{
    (void)pthread_mutex_lock(&servers->lock);
    enum err err = write_discovery_message(servers, "", false, now, to);
    (void)pthread_mutex_unlock(&servers->lock);
    return err;
}

enum err server_list_serve_discovery_request(struct server_list *servers, struct bytes greeting,
                                             const struct raft_config *members, clk_ns now,
                                             struct buf *to, struct err_note *note)
{
    json_t *message = NULL;
    TRY(parse_discovery_message(servers, greeting, &message, note));
    (void)pthread_mutex_lock(&servers->lock);
    const struct known_server *server = update_from_message(servers, message, now);
    servers->self.has_others = members != NULL && members->count > 1;
    const char *founders = servers->self.runs ? servers->cluster.founders : "";
    uint32_t id =
        server == NULL ? 0 : server_list_initial_member_id(bytes_of_str(founders), &server->peer);
    /* An initial member that was removed is not sent the founders' list, so that it joins as a new
     * node. */
    bool removed = id != 0 && members != NULL && members->count > 0 &&
                   raft_config_find(members, (raft_node_id)id) == NULL;
    bool to_agent = json_object_get(message, "door") == NULL;
    enum err err = write_discovery_message(servers, removed ? "" : founders, to_agent, now, to);
    (void)pthread_mutex_unlock(&servers->lock);
    json_decref(message);
    return err;
}

enum err server_list_apply_discovery_reply(struct server_list *servers,
                                           const struct net_addr *frontend, struct bytes answer,
                                           clk_ns now, struct err_note *note)
{
    json_t *message = NULL;
    enum err err =
        answer.len == 0 ? ERR_OK : parse_discovery_message(servers, answer, &message, note);
    bool responded = answer.len > 0 && err == ERR_OK;
    (void)pthread_mutex_lock(&servers->lock);
    struct known_server *contacted = find_server(servers, frontend);
    struct known_server *server = responded ? update_from_message(servers, message, now) : NULL;
    if (server != NULL) {
        server->contacted = true;
        server->answered = true;
        struct bytes founders = json_member_text(message, "founders");
        if (server->runs && !servers->self.runs && founders.len > 0 &&
            founders.len < SERVER_LIST_TEXT_MAX) {
            (void)snprintf(servers->cluster.founders, SERVER_LIST_TEXT_MAX, "%.*s",
                           BYTES_PRINT(founders));
        }
    }
    if (contacted != NULL && contacted != server) {
        contacted->contacted = true;
        contacted->answered = false;
        /* Drop the entry if it is an alias of another server or of this server, or if the server
         * has been gone for a long time. */
        if (responded || now > contacted->last_mentioned_at + FORGOTTEN) {
            *contacted = servers->servers[--servers->count];
        }
    }
    (void)pthread_mutex_unlock(&servers->lock);
    json_decref(responded ? message : NULL);
    return err;
}

/* ---- deciding -------------------------------------------------------------------------------- */

static void append_peer_address(char list[SERVER_LIST_TEXT_MAX], size_t id,
                                const struct net_addr *peer)
{
    char text[NET_ADDR_TEXT_MAX];
    char number[8] = "";
    size_t len = strlen(list);
    if (id > 0) {
        (void)snprintf(number, sizeof(number), "%u=", (unsigned)(uint8_t)id);
    }
    (void)snprintf(list + len, SERVER_LIST_TEXT_MAX - len, "%s%s%s", len > 0 ? "," : "", number,
                   net_addr_format(peer, text));
}

/* Prepares to start as a member of an existing cluster, either as a listed founder or by joining
 * the running servers. Returns false if no cluster is known. */
static bool plan_joining_cluster(struct server_list *servers)
{
    struct cluster_seed_addresses *cluster = &servers->cluster;
    size_t count = 0;
    if (server_list_initial_member_id(bytes_of_str(cluster->founders), &servers->self.peer) != 0) {
        return true;
    }
    for (size_t i = 0; i < servers->count && count < NODE_JOINS_MAX; i++) {
        if (servers->servers[i].runs && servers->servers[i].answered) {
            append_peer_address(cluster->joins, 0, &servers->servers[i].peer);
            count++;
        }
    }
    return count > 0;
}

/* Bootstraps a new cluster by writing the list of founders, if enough servers have chosen this
 * server. Requires that every known server has been contacted and none has reported that it is
 * running. Returns true on success. */
static bool try_bootstrap_cluster(struct server_list *servers, clk_ns now)
{
    struct net_addr peers[SERVER_LIST_MAX];
    struct net_addr choice = choose_bootstrap_server(servers, now);
    uint32_t expects = servers->self.expects;
    size_t count = 0;
    for (size_t i = 0; i < servers->count; i++) {
        const struct known_server *server = &servers->servers[i];
        if (!server->contacted || server->runs) {
            return false;
        }
        if (server->answered && server->chooses_us) {
            peers[count++] = server->peer;
        }
    }
    if (expects == 0 || count + 1 < expects ||
        (expects > 1 && !net_addr_eq(&choice, &servers->self.frontend))) {
        return false;
    }
    size_t founders = expects >= FOUNDERS_MAX ? FOUNDERS_MAX : expects >= 3 ? 3 : 1;
    qsort(peers, count, sizeof(peers[0]), compare_addresses);
    servers->cluster.founders[0] = '\0';
    for (size_t i = 0; i < founders; i++) {
        append_peer_address(servers->cluster.founders, i + 1,
                            i == 0 ? &servers->self.peer : &peers[i - 1]);
    }
    return true;
}

bool server_list_join_or_bootstrap(struct server_list *servers, clk_ns now,
                                   struct cluster_seed_addresses *ret_cluster)
{
    (void)pthread_mutex_lock(&servers->lock);
    bool decided = !servers->self.runs &&
                   (plan_joining_cluster(servers) || try_bootstrap_cluster(servers, now));
    servers->self.runs = servers->self.runs || decided;
    *ret_cluster = servers->cluster;
    (void)pthread_mutex_unlock(&servers->lock);
    return decided;
}

void server_list_set_running_cluster(struct server_list *servers,
                                     const struct cluster_seed_addresses *cluster)
{
    (void)pthread_mutex_lock(&servers->lock);
    servers->cluster = *cluster;
    servers->self.runs = true;
    (void)pthread_mutex_unlock(&servers->lock);
}
