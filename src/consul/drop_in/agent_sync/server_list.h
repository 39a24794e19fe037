/* Maintains the list of known servers, which servers exchange with each other and with their
 * agents. Also decides how servers without a cluster agree on one. The functions may be called
 * from any thread. Servers are discovered through "greetings". A
 * greeting and its response have the same format, JSON sent over the agent port, which describes
 * the sender and lists the servers it can reach. For the design and its guarantees see
 * docs/adr/0036-consuls-agent.md.
 *
 *   waiting --+-- a running server lists this server as a founder --> runs with --peers
 *             +-- a running server responds ------------------------> runs with --join
 *             +-- the expected number of servers choose this server -> runs with --peers
 *
 * Founders are a cluster's initial members. Each server chooses the reachable server with the
 * lowest address among the servers whose `expects` is not 0. */
#ifndef AGENT_SYNC_SERVER_LIST_H
#define AGENT_SYNC_SERVER_LIST_H

#include "clk/clk.h"
#include "net/net.h"
#include "node/node.h"

#include <pthread.h>

/* The URL path for server discovery. Requests use GET with a body, because a node delays all other
 * methods until its cluster has started. */
#define SERVER_DISCOVERY_PATH "/v1/flotilla/meeting"

enum {
    /* Further servers are ignored until a listed server has been silent long enough to be
     * dropped. */
    SERVER_LIST_MAX = 64,
    SERVER_LIST_TEXT_MAX = NODE_JOINS_MAX * (NET_ADDR_TEXT_MAX + 4),
    SERVER_LIST_FILE_MAX = SERVER_LIST_MAX * (NET_ADDR_TEXT_MAX + 1),
    SERVER_LIST_MESSAGE_MAX = 16 * 1024
};

struct known_server {
    /* address of the agent port; len is 0 in a client agent's own entry */
    struct net_addr frontend;
    struct net_addr peer;
    uint32_t expects;
    /* Known only for this process. A non-voter chooses no server to bootstrap, so it never becomes
     * an initial member. */
    bool never_votes;
    bool runs;
    bool chooses_us;
    bool has_others;          /* true if the server's cluster has other members */
    bool contacted;           /* true once the server has been contacted */
    bool answered;            /* true if the server responded to the last request */
    clk_ns last_message_at;   /* time of the server's last message; 0 if there was none */
    clk_ns last_mentioned_at; /* last time that any source mentioned the server */
};

/* How a node finds its cluster, in the formats of --peers and --join. */
struct cluster_seed_addresses {
    char founders[SERVER_LIST_TEXT_MAX]; /* the initial members; "" if not known */
    /* members to join; "" if this server is an initial member */
    char joins[SERVER_LIST_TEXT_MAX];
};

/* The list of known servers. All members are private. */
struct server_list {
    pthread_mutex_t lock;
    struct known_server self;
    const char *datacenter;
    struct known_server servers[SERVER_LIST_MAX];
    size_t count;
    struct cluster_seed_addresses cluster;
};

/* Initializes an empty server list. In `self`, set `frontend`, `peer`, `expects` and `never_votes`.
 * `datacenter` is borrowed. */
void server_list_init(struct server_list *servers, const struct known_server *self,
                      const char *datacenter);
void server_list_destroy(struct server_list *servers);
/* Adds an address at which a server may be listening. */
void server_list_add(struct server_list *servers, const struct net_addr *frontend, clk_ns now);
/* Copies the addresses of all known servers to `ret_frontends` and returns their count. If
 * `running` is set, includes only servers that are running and have responded. */
size_t server_list_addresses(struct server_list *servers, bool running,
                             struct net_addr ret_frontends[SERVER_LIST_MAX]);

/* Saves the server addresses to a file in `directory`, unless they equal the cached contents in
 * `written`. Updates `written`. */
void server_list_save(struct server_list *servers, const char *directory, struct buf *written);
/* Adds the servers saved in `directory` to the server list. `text` receives the file's contents; it
 * must be empty and have the limit SERVER_LIST_FILE_MAX. */
void server_list_load(struct server_list *servers, const char *directory, struct buf *text);

/* Returns whether the server list has only one server although that server reports other cluster
 * members. */
bool server_list_is_incomplete(struct server_list *servers);

/* Appends a greeting, the JSON discovery request for a server, to `to`. Fails with ERR_FULL. */
ERR_CHECKED enum err server_list_write_discovery_request(struct server_list *servers, clk_ns now,
                                                         struct buf *to);
/* Processes a received greeting (discovery request) and appends the response to `to`. `members` is
 * the node's Raft configuration, or NULL if the node is not running yet. Fails with ERR_FULL, or
 * with a note and ERR_BAD_INPUT or ERR_MISMATCH (a different datacenter). */
ERR_CHECKED enum err server_list_serve_discovery_request(struct server_list *servers,
                                                         struct bytes greeting,
                                                         const struct raft_config *members,
                                                         clk_ns now, struct buf *to,
                                                         struct err_note *note);
/* Processes the discovery response from the server at `frontend`. `answer` is empty if the server
 * did not respond. Fails like server_list_serve_discovery_request. */
ERR_CHECKED enum err server_list_apply_discovery_reply(struct server_list *servers,
                                                       const struct net_addr *frontend,
                                                       struct bytes answer, clk_ns now,
                                                       struct err_note *note);

/* Returns the node ID that the list of initial members `founders` gives to the address `peer`, or 0
 * if the address is not listed. */
uint32_t server_list_initial_member_id(struct bytes founders, const struct net_addr *peer);
/* Decides, after a round of contacting the servers, whether this server can start its node. If so,
 * returns true and describes the cluster in `ret_cluster`. */
bool server_list_join_or_bootstrap(struct server_list *servers, clk_ns now,
                                   struct cluster_seed_addresses *ret_cluster);
/* Restores the cluster that a previous run decided on, and marks this server as running. */
void server_list_set_running_cluster(struct server_list *servers,
                                     const struct cluster_seed_addresses *cluster);

#endif
