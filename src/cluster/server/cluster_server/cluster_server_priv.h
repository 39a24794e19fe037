/* Declares the functions that the files of this module share. The config_ functions fail with
 * ERR_BAD_INPUT and a note that names the flag. */
#ifndef CLUSTER_SERVER_CLUSTER_SERVER_PRIV_H
#define CLUSTER_SERVER_CLUSTER_SERVER_PRIV_H

#include "cluster_server/cluster_server.h"

enum {
    CLUSTER_SECTION_COUNT = 4
};

extern const struct settings_section CLUSTER_SECTIONS[CLUSTER_SECTION_COUNT];
void cluster_settings_init(void *settings);

/* Parses `text` as a listen address, without restricting the host. Fails with ERR_BAD_INPUT and a
 * note that names `flag`. */
ERR_CHECKED enum err config_parse_address_flag(const char *flag, const char *text,
                                               struct net_addr *ret_addr, struct err_note *note);
/* Parses the address of a listener. If its host is that of config->lost_addr (the peer address that
 * had to be replaced), the host of the new peer address is used instead. */
ERR_CHECKED enum err config_parse_listener_address(const struct raw_cluster_settings *config,
                                                   const char *flag, const char *text,
                                                   struct net_addr *ret_addr,
                                                   struct err_note *note);
/* Parses a node's peer address, and checks that other nodes can connect to the address as
 * written. */
ERR_CHECKED enum err config_plan_node_address(const struct raw_cluster_settings *config,
                                              const char *flag, const char *text,
                                              struct net_addr *ret_addr, struct err_note *note);
/* Returns whether `text` is NAME:PORT with a host name that must be resolved. If so, sets `host`
 * and `*ret_port`. */
bool config_split_hostname_and_port(const char *text, char host[NODE_HOST_PORT_MAX],
                                    uint16_t *ret_port);
/* Sets config->id and config->peer_listen where they depend on a name lookup or on the data
 * directory. peer_listen may point into `own` afterwards. */
ERR_CHECKED enum err config_resolve_own_peer_address(struct raw_cluster_settings *config,
                                                     char own[NODE_HOST_PORT_MAX],
                                                     struct err_note *note);
ERR_CHECKED enum err config_parse_peers_or_join(const struct raw_cluster_settings *config,
                                                struct node_cfg *cfg, struct err_note *note);

/* The components of frontends.c. `state` is a struct cluster_server. */
ERR_CHECKED enum err frontends_open(void *state, struct err_note *note);
ERR_CHECKED enum err frontends_listen(void *state, struct err_note *note);
void frontends_close(void *state);
void frontends_release(void *state);

#endif
