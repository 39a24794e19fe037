/* Translates a ZooKeeper server's zoo.cfg into the settings of a Flotilla node.
 *
 * Source: QuorumPeerConfig and the administrator's guide of ZooKeeper 3.8.
 *
 * A setting is identified by its name in the file; the Java property "zookeeper.NAME" is the same
 * setting. Each setting is handled in one of these ways:
 *   - It is applied. A value outside Flotilla's limits is capped, which is reported.
 *   - It has no meaning in Flotilla (such as initLimit) and is ignored.
 *   - It is not supported yet, which is reported.
 *   - It is unknown. All unknown settings are reported in one line.
 *   - It prevents the node from starting, because ignoring it would allow more than the operator
 *     intended.
 *
 * "flotilla.NAME" sets any setting of `flotilla server`.
 *
 * Defaults for what a zoo.cfg does not specify:
 *   data             DATADIR/flotilla; ZooKeeper's own files are not touched
 *   secret           DATADIR/flotilla.secret, if that file exists
 *   http, gateway    on loopback, at clientPort + 6319 and + 5899 (for 2181: 8500 and 8080);
 *                    100 higher if zoo.cfg uses that port; disabled if another process uses it
 *   peer-listen      the first port of the node's own server line; if its address is 0.0.0.0,
 *                    the node advertises the address that routes to the other servers;
 *                    for a single server, clientPort + 6119 or any free port */
#ifndef ZOO_CFG_ZOO_H
#define ZOO_CFG_ZOO_H

#include "config/config.h"

enum {
    ZOO_ID_MAX = NODE_ID_MAX - 1, /* the session IDs of node 255 are reserved */
    ZOO_SERVERS_MAX = ZOO_ID_MAX,
    ZOO_SAID_MAX = 4 * 1024 * 1024
};

struct zoo_server {
    uint64_t id;      /* as in the file */
    uint64_t node;    /* the node ID, which zoo_plan derives from `id` */
    const char *file; /* with `line`, the place of the server's line */
    size_t line;
    const char *peer;   /* HOST:PORT */
    const char *client; /* client address after the ";": "PORT" or "HOST:PORT"; NULL if absent */
    bool observer;
    bool is_founder; /* an initial member of the cluster; set by zoo_plan */
};

/* The settings that were read from a zoo.cfg. */
struct zoo {
    /* the resulting configuration; initially only the "flotilla.*" settings */
    struct config config;
    const char *data_dir;
    const char *client_port;
    const char *client_address;
    const char *secure_port;
    const char *secure_address;
    const char *key_store;   /* a PEM file with the certificate and key, in Flotilla's format */
    const char *trust_store; /* a PEM file */
    const char *client_auth; /* "none", "want", "need" (default) */
    const char *admin_port;  /* port for the admin server's commands */
    const char *admin_address;
    const char *admin_enabled; /* "false" disables the admin port */
    const char *dynamic_file;
    const char *everywhere; /* quorumListenOnAllIPs: if "true", listen for peers on all addresses */
    struct zoo_server *servers; /* has room for ZOO_SERVERS_MAX, and is sorted by `id` */
    size_t server_count;
    bool has_http;
    bool has_gateway;
    bool has_peer_listen;
    const char *file;   /* the file that is being read, or was read last; borrowed */
    size_t line;        /* the line that is being read; 0 outside a file */
    struct buf unknown; /* names of unknown settings, separated by ", " */
    struct buf said;    /* messages for the operator, one per line, each with its place */
};

void zoo_init(struct zoo *zoo);
void zoo_done(struct zoo *zoo);

/* Adds a message to `zoo->said`. `line` is 0 if the message is not about a line of `file`. */
void zoo_warn(struct zoo *zoo, const char *file, size_t line, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

/* Applies one setting, given its name in zoo.cfg. The name and value are copied. Returns
 * ERR_BAD_INPUT, or ERR_UNSUPPORTED if the node must not start with this setting; `note` gives the
 * details. */
ERR_CHECKED enum err zoo_set(struct zoo *zoo, struct bytes name, struct bytes value,
                             struct err_note *note);
/* Applies a Java property from the command line, given as "NAME=VALUE" without the "-D". Properties
 * of the JVM itself are ignored. */
ERR_CHECKED enum err zoo_set_property(struct zoo *zoo, const char *text, struct err_note *note);
/* Reads the zoo.cfg at `path`, and the dynamic configuration file with its servers if it names one.
 * Error messages include the line. */
ERR_CHECKED enum err zoo_read(struct zoo *zoo, const char *path, struct err_note *note);
/* Completes `zoo->config` and builds the server's startup plan from it. Resolves host names and
 * reads DATADIR/myid. */
ERR_CHECKED enum err zoo_plan(struct zoo *zoo, struct server_plan *ret_plan, struct err_note *note);

#endif
