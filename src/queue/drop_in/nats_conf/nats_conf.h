/* Converts the flags and the configuration file of nats-server into the settings of a Flotilla
 * node.
 *
 * Source: `nats-server -h` and "Configuring NATS Server" at docs.nats.io.
 *
 *   file and flags --parse--> tree --look up keys--> settings --plan--> node
 *
 * Each setting is handled in one of four ways. It is applied; or it is ignored with a warning; or
 * it is unknown, which is an error as in nats-server; or it is unsupported and prevents startup,
 * because ignoring it would let clients see or do more than the operator intended. `flotilla {
 * NAME: VALUE }` and --flotilla NAME=VALUE pass settings of `flotilla server`.
 * docs/migration/nats-server.md describes what applies when these are not given. */
#ifndef NATS_CONF_NATS_CONF_H
#define NATS_CONF_NATS_CONF_H

#include "config/config.h"

struct conf_value;

/* The settings read from nats-server's flags and file. Strings are allocated in users->arena, and
 * are NULL if not set. */
struct nats_conf {
    struct config config; /* the resulting Flotilla settings */
    struct nats_users *users;
    struct buf ignored;  /* names of the ignored settings, separated by ", " */
    struct buf warnings; /* one warning line for each value that was capped or is unsupported */

    /* The action that the command line requests. */
    bool help;
    bool version;
    bool test;
    const char *signal;
    const char *file;

    const char *name;
    const char *account; /* the one account besides the system account */
    const char *system_account;
    const char *host;
    const char *port; /* a port number, or "-1" for any free port */
    const char *monitor_host;
    const char *monitor_port;
    const char *store_dir;
    const char *log_file;
    const char *pid_file;
    const char *ports_dir;
    bool jetstream;
    bool no_jetstream; /* the file disables JetStream, and the server is not in a cluster */
    bool debug;

    bool has_tls;
    bool verifies;
    bool tls_first;
    bool allows_plain;
    const char *ca_file;

    const char *websocket_host;
    const char *websocket_port;
    bool websocket_is_plain;
    bool is_same_origin;

    const char *cluster_name;
    const char *cluster_host;
    const char *cluster_port;
    const char *cluster_advertise;
    bool no_advertise;
    const struct conf_value *routes;

    /* Private results of planning. */
    bool has_founders;      /* config.peers was derived from the routes of a new cluster */
    bool has_default_store; /* config.data was derived from the client port */
    uint16_t picked[4];     /* the ports picked for -1: client, monitoring, WebSocket and cluster */
    size_t picked_count;

    /* Root of the parsed configuration tree. Private. */
    struct conf_value *root;
};

void nats_conf_init(struct nats_conf *conf);
void nats_conf_done(struct nats_conf *conf);

/* Reads the arguments, which are borrowed, and the configuration file that they name. Fails with
 * ERR_BAD_INPUT, ERR_UNSUPPORTED (a setting that prevents startup) or a file read error. The note
 * gives the file and line. */
ERR_CHECKED enum err nats_conf_read(struct nats_conf *conf, int argc, char **argv,
                                    struct err_note *note);
/* Reads the text of a configuration file, which cannot include other files. Fails like
 * nats_conf_read. */
ERR_CHECKED enum err nats_conf_read_text(struct nats_conf *conf, struct bytes text,
                                         struct err_note *note);
/* Returns whether clients must authenticate. */
bool nats_conf_has_users(const struct nats_conf *conf);
/* Returns whether no data needs to outlive the process, because there is no store directory,
 * JetStream or cluster. */
bool nats_conf_uses_temp_data_dir(const struct nats_conf *conf);
/* Completes conf->config and converts it into a server plan. The caller may set config.data
 * beforehand. Picks a free port wherever the port is -1. Unless conf->test is set, resolves the
 * routes' host names, which can take up to a minute. A new server that must join waits until a
 * route has a cluster. */
ERR_CHECKED enum err nats_conf_plan(struct nats_conf *conf, struct server_plan *ret_plan,
                                    struct err_note *note);
/* Records in the default data directory which server uses it. Call it once the server runs. */
void nats_conf_write_owner_marker(const struct nats_conf *conf);

#endif
