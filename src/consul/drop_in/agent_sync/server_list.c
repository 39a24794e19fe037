/* Tracks the known servers, encodes and parses discovery messages, and decides when servers form or
 * join a cluster. */
#include "agent_sync/server_list.h"

#include "json_in/json_in.h"
#include "text/text.h"
#include "json/json_out.h"

#include <stdio.h>
#include <stdlib.h>

#define HEARD_LATELY CLK_S(3)
#define FORGOTTEN    CLK_S(3600)

enum {
    FOUNDERS_MAX = 5
};

void roster_init(struct roster *roster, const struct roster_server *self, const char *datacenter)
{
    *roster =
        (struct roster){.lock = PTHREAD_MUTEX_INITIALIZER, .self = *self, .datacenter = datacenter};
}

void roster_done(struct roster *roster)
{
    (void)pthread_mutex_destroy(&roster->lock);
}

static int roster_order(const void *a, const void *b)
{
    char first[NET_ADDR_TEXT_MAX];
    char second[NET_ADDR_TEXT_MAX];
    return strcmp(net_addr_format(a, first), net_addr_format(b, second));
}

static struct roster_server *roster_find(struct roster *roster, const struct net_addr *frontend)
{
    for (size_t i = 0; i < roster->count; i++) {
        if (net_addr_eq(&roster->servers[i].frontend, frontend)) {
            return &roster->servers[i];
        }
    }
    return NULL;
}

/* Returns the server list entry for the address `frontend`, adding it if needed. Returns NULL if
 * the address is empty, is this server's own or is unreachable from a loopback-only server, or if
 * the server list is full. */
static struct roster_server *roster_enter(struct roster *roster, const struct net_addr *frontend,
                                          clk_ns now)
{
    struct roster_server *server = roster_find(roster, frontend);
    bool out_of_reach = net_addr_is_loopback(&roster->self.peer) && !net_addr_is_loopback(frontend);
    if (frontend->len == 0 || net_addr_eq(frontend, &roster->self.frontend) ||
        (server == NULL && (roster->count == ROSTER_SERVERS_MAX ||
                            (out_of_reach && roster->self.frontend.len > 0)))) {
        return NULL;
    }
    if (server == NULL) {
        server = &roster->servers[roster->count++];
        *server = (struct roster_server){.frontend = *frontend};
    }
    server->named = now;
    return server;
}

void roster_add(struct roster *roster, const struct net_addr *frontend, clk_ns now)
{
    (void)pthread_mutex_lock(&roster->lock);
    (void)roster_enter(roster, frontend, now);
    (void)pthread_mutex_unlock(&roster->lock);
}

size_t roster_frontends(struct roster *roster, bool running,
                        struct net_addr ret_frontends[ROSTER_SERVERS_MAX])
{
    size_t count = 0;
    (void)pthread_mutex_lock(&roster->lock);
    for (size_t i = 0; i < roster->count; i++) {
        if (!running || (roster->servers[i].runs && roster->servers[i].answered)) {
            ret_frontends[count++] = roster->servers[i].frontend;
        }
    }
    (void)pthread_mutex_unlock(&roster->lock);
    return count;
}

bool roster_lacks_spare(struct roster *roster)
{
    (void)pthread_mutex_lock(&roster->lock);
    bool lacks = roster->count == 1 && roster->servers[0].has_others;
    (void)pthread_mutex_unlock(&roster->lock);
    return lacks;
}

/* Returns whether `server` counts as reachable. A server that has contacted this process counts
 * until it is contacted in return, because a running server's rounds are far apart. */
static bool roster_hears(const struct roster_server *server, clk_ns now)
{
    return server->answered ||
           (server->heard != 0 && (!server->asked || now < server->heard + HEARD_LATELY));
}

/* Returns the address of the server that should bootstrap the cluster: the lowest address among the
 * eligible reachable servers. Its len is 0 if no server is eligible. */
static struct net_addr roster_choice(const struct roster *roster, clk_ns now)
{
    struct net_addr choice =
        roster->self.expects > 0 ? roster->self.frontend : (struct net_addr){.len = 0};
    for (size_t i = 0; i < roster->count; i++) {
        const struct roster_server *server = &roster->servers[i];
        if (roster_hears(server, now) && server->expects > 0 &&
            (choice.len == 0 || roster_order(&server->frontend, &choice) < 0)) {
            choice = server->frontend;
        }
    }
    return choice;
}

uint32_t roster_founder(struct bytes founders, const struct net_addr *peer)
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
static enum err roster_write(const struct roster *roster, const char *founders, bool to_agent,
                             clk_ns now, struct buf *to)
{
    char text[NET_ADDR_TEXT_MAX];
    struct net_addr choice = roster_choice(roster, now);
    struct json_out out;
    json_out_init(&out, to, false);
    json_out_object(&out);
    json_out_field_str(&out, "datacenter", roster->datacenter);
    if (roster->self.frontend.len > 0) {
        json_out_field_str(&out, "door", net_addr_format(&roster->self.frontend, text));
        json_out_field_str(&out, "peer", net_addr_format(&roster->self.peer, text));
        json_out_field_u64(&out, "expects", roster->self.expects);
        json_out_field_bool(&out, "runs", roster->self.runs);
        json_out_field_bool(&out, "has_others", roster->self.has_others);
        json_out_field_str(&out, "choice",
                           roster->self.never_votes ? "" : net_addr_format(&choice, text));
        json_out_field_str(&out, "founders", founders);
        json_out_field_array(&out, "hears");
        for (size_t i = 0; i < roster->count; i++) {
            if (to_agent || roster_hears(&roster->servers[i], now)) {
                json_out_str(&out, net_addr_format(&roster->servers[i].frontend, text));
            }
        }
        json_out_array_end(&out);
    }
    json_out_object_end(&out);
    return out.err;
}

/* Parses a JSON string as a server address. The result has len 0 if the address is invalid or
 * unspecified. */
static struct net_addr roster_address(const json_t *value)
{
    struct net_addr addr;
    return net_addr_parse(json_in_text(value), &addr) == ERR_OK && !net_addr_is_any(&addr)
               ? addr
               : (struct net_addr){.len = 0};
}

static enum err roster_parse(const struct roster *roster, struct bytes text, json_t **ret_message,
                             struct err_note *note)
{
    if (text.len > ROSTER_MESSAGE_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "the value is too long: the limit is %d bytes",
                            (int)ROSTER_MESSAGE_MAX);
    }
    TRY(json_in_parse(text, 2, ret_message, note));
    struct bytes theirs = json_in_text(json_object_get(*ret_message, "datacenter"));
    enum err err = ERR_OK;
    if (!bytes_eq_nocase(theirs, bytes_of_str(roster->datacenter))) {
        err = err_note_set(note, ERR_MISMATCH,
                           "the datacenter is \"%s\" on this node, but \"%.*s\" on the other",
                           roster->datacenter, BYTES_PRINT(theirs));
        json_decref(*ret_message);
    }
    return err;
}

/* Updates the server list from a server's message about itself and the servers it can reach.
 * Returns the sender's entry, or NULL if the sender cannot be added. */
static struct roster_server *roster_learn(struct roster *roster, const json_t *message, clk_ns now)
{
    const json_t *hears = json_object_get(message, "hears");
    struct net_addr frontend = roster_address(json_object_get(message, "door"));
    struct net_addr peer = roster_address(json_object_get(message, "peer"));
    struct net_addr choice = roster_address(json_object_get(message, "choice"));
    struct roster_server *server = peer.len == 0 ? NULL : roster_enter(roster, &frontend, now);
    if (server == NULL) {
        return NULL;
    }
    server->peer = peer;
    server->expects = (uint32_t)json_integer_value(json_object_get(message, "expects"));
    server->runs = json_is_true(json_object_get(message, "runs"));
    server->has_others = json_is_true(json_object_get(message, "has_others"));
    server->chooses_us = choice.len > 0 && net_addr_eq(&choice, &roster->self.frontend);
    server->heard = now;
    for (size_t i = 0; i < json_array_size(hears); i++) {
        struct net_addr other = roster_address(json_array_get(hears, i));
        (void)roster_enter(roster, &other, now);
    }
    return server;
}

enum err roster_greet(struct roster *roster, clk_ns now, struct buf *to)
{
    (void)pthread_mutex_lock(&roster->lock);
    enum err err = roster_write(roster, "", false, now, to);
    (void)pthread_mutex_unlock(&roster->lock);
    return err;
}

enum err roster_answer(struct roster *roster, struct bytes greeting,
                       const struct raft_config *members, clk_ns now, struct buf *to,
                       struct err_note *note)
{
    json_t *message = NULL;
    TRY(roster_parse(roster, greeting, &message, note));
    (void)pthread_mutex_lock(&roster->lock);
    const struct roster_server *server = roster_learn(roster, message, now);
    roster->self.has_others = members != NULL && members->count > 1;
    const char *founders = roster->self.runs ? roster->cluster.founders : "";
    uint32_t id = server == NULL ? 0 : roster_founder(bytes_of_str(founders), &server->peer);
    /* An initial member that was removed is not sent the founders' list, so that it joins as a new
     * node. */
    bool removed = id != 0 && members != NULL && members->count > 0 &&
                   raft_config_find(members, (raft_node_id)id) == NULL;
    bool to_agent = json_object_get(message, "door") == NULL;
    enum err err = roster_write(roster, removed ? "" : founders, to_agent, now, to);
    (void)pthread_mutex_unlock(&roster->lock);
    json_decref(message);
    return err;
}

enum err roster_hear(struct roster *roster, const struct net_addr *frontend, struct bytes answer,
                     clk_ns now, struct err_note *note)
{
    json_t *message = NULL;
    enum err err = answer.len == 0 ? ERR_OK : roster_parse(roster, answer, &message, note);
    bool heard = answer.len > 0 && err == ERR_OK;
    (void)pthread_mutex_lock(&roster->lock);
    struct roster_server *asked = roster_find(roster, frontend);
    struct roster_server *server = heard ? roster_learn(roster, message, now) : NULL;
    if (server != NULL) {
        server->asked = true;
        server->answered = true;
        struct bytes founders = json_in_text(json_object_get(message, "founders"));
        if (server->runs && !roster->self.runs && founders.len > 0 &&
            founders.len < ROSTER_LIST_MAX) {
            (void)snprintf(roster->cluster.founders, ROSTER_LIST_MAX, "%.*s",
                           BYTES_PRINT(founders));
        }
    }
    if (asked != NULL && asked != server) {
        asked->asked = true;
        asked->answered = false;
        /* Drop the entry if it is an alias of another server or of this server, or if the server
         * has been gone for a long time. */
        if (heard || now > asked->named + FORGOTTEN) {
            *asked = roster->servers[--roster->count];
        }
    }
    (void)pthread_mutex_unlock(&roster->lock);
    json_decref(heard ? message : NULL);
    return err;
}

/* ---- deciding -------------------------------------------------------------------------------- */

static void roster_append(char list[ROSTER_LIST_MAX], size_t id, const struct net_addr *peer)
{
    char text[NET_ADDR_TEXT_MAX];
    char number[8] = "";
    size_t len = strlen(list);
    if (id > 0) {
        (void)snprintf(number, sizeof(number), "%u=", (unsigned)(uint8_t)id);
    }
    (void)snprintf(list + len, ROSTER_LIST_MAX - len, "%s%s%s", len > 0 ? "," : "", number,
                   net_addr_format(peer, text));
}

/* Prepares to start as a member of an existing cluster, either as a listed founder or by joining
 * the running servers. Returns false if no cluster is known. */
static bool roster_follow(struct roster *roster)
{
    struct roster_cluster *cluster = &roster->cluster;
    size_t count = 0;
    if (roster_founder(bytes_of_str(cluster->founders), &roster->self.peer) != 0) {
        return true;
    }
    for (size_t i = 0; i < roster->count && count < NODE_JOINS_MAX; i++) {
        if (roster->servers[i].runs && roster->servers[i].answered) {
            roster_append(cluster->joins, 0, &roster->servers[i].peer);
            count++;
        }
    }
    return count > 0;
}

/* Bootstraps a new cluster by writing the list of founders, if enough servers have chosen this
 * server. Requires that every known server has been contacted and none has reported that it is
 * running. Returns true on success. */
static bool roster_found(struct roster *roster, clk_ns now)
{
    struct net_addr peers[ROSTER_SERVERS_MAX];
    struct net_addr choice = roster_choice(roster, now);
    uint32_t expects = roster->self.expects;
    size_t count = 0;
    for (size_t i = 0; i < roster->count; i++) {
        const struct roster_server *server = &roster->servers[i];
        if (!server->asked || server->runs) {
            return false;
        }
        if (server->answered && server->chooses_us) {
            peers[count++] = server->peer;
        }
    }
    if (expects == 0 || count + 1 < expects ||
        (expects > 1 && !net_addr_eq(&choice, &roster->self.frontend))) {
        return false;
    }
    size_t founders = expects >= FOUNDERS_MAX ? FOUNDERS_MAX : expects >= 3 ? 3 : 1;
    qsort(peers, count, sizeof(peers[0]), roster_order);
    roster->cluster.founders[0] = '\0';
    for (size_t i = 0; i < founders; i++) {
        roster_append(roster->cluster.founders, i + 1, i == 0 ? &roster->self.peer : &peers[i - 1]);
    }
    return true;
}

bool roster_decide(struct roster *roster, clk_ns now, struct roster_cluster *ret_cluster)
{
    (void)pthread_mutex_lock(&roster->lock);
    bool decided = !roster->self.runs && (roster_follow(roster) || roster_found(roster, now));
    roster->self.runs = roster->self.runs || decided;
    *ret_cluster = roster->cluster;
    (void)pthread_mutex_unlock(&roster->lock);
    return decided;
}

void roster_recall(struct roster *roster, const struct roster_cluster *cluster)
{
    (void)pthread_mutex_lock(&roster->lock);
    roster->cluster = *cluster;
    roster->self.runs = true;
    (void)pthread_mutex_unlock(&roster->lock);
}
