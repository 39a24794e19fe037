/* Declares the configuration tree and the functions shared by the files of the nats_conf module. */
#ifndef NATS_CONF_NATS_CONF_PRIV_H
#define NATS_CONF_NATS_CONF_PRIV_H

#include "nats_conf/nats_conf.h"

enum {
    CONF_MEMORY_MIB = 256 /* for the text and the parsed tree of all files */
};

enum conf_value_kind {
    CONF_TEXT,
    CONF_LIST,
    CONF_MAP
};

/* A node of the parsed configuration tree. Strings are NUL-terminated and contain no other NUL. */
struct conf_value {
    enum conf_value_kind kind;
    const char *name; /* the key if the parent is a map; otherwise "" */
    const char *text; /* the value of a CONF_TEXT; "" for lists and maps */
    struct conf_value *first;
    struct conf_value *next;
    bool is_variable; /* true if another setting refers to this setting as $NAME */
    const char *file; /* the source file, or the flag if `line` is 0 */
    uint32_t line;
};

/* Allocates zeroed memory in the configuration's arena. Returns NULL if the arena is full. */
void *conf_alloc(struct nats_conf *conf, size_t size);
const char *conf_copy_string(struct nats_conf *conf, struct bytes text);

/* Parses the file `path` and adds its settings to conf->root. If `path` is NULL, parses `text`
 * instead. */
ERR_CHECKED enum err conf_parse(struct nats_conf *conf, const char *path, struct bytes text,
                                struct err_note *note);
/* Appends `value` to `map`, removing any entry with the same name. Returns ERR_FULL if the map has
 * too many entries. */
ERR_CHECKED enum err conf_map_put(struct conf_value *map, struct conf_value *value);
/* Returns the last entry of `map` whose name is in `names` (such as "pass|password"), ignoring
 * case, or NULL. */
struct conf_value *conf_map_find(const struct conf_value *map, const char *names);
bool conf_name_matches(const struct conf_value *value, const char *names);

/* Reports an error in the setting `at` by setting `note` to "FILE:LINE: NAME: message". */
enum err conf_report_error(const struct conf_value *at, struct err_note *note, const char *format,
                           ...) __attribute__((format(printf, 3, 4)));
/* Adds `value` to the list of ignored settings. `section` is the enclosing block, such as "tls", or
 * "" at the top level. */
void conf_record_ignored_setting(struct nats_conf *conf, const char *section,
                                 const struct conf_value *value);
/* Replaces `*limit`, a field of the NATS limits that `value` has set, by the nearest supported
 * value, and adds a warning if that differs. */
void conf_cap_limit(struct nats_conf *conf, const struct conf_value *value, uint64_t *limit,
                    const char *unit);
ERR_CHECKED enum err conf_expect_kind(const struct conf_value *value, enum conf_value_kind kind,
                                      struct err_note *note);
ERR_CHECKED enum err conf_parse_bool(const struct conf_value *value, bool *ret_on,
                                     struct err_note *note);
/* Parses a number with nats-server's units: 1k is 1000 and 1kb is 1024. The value -1 is returned as
 * 0. */
ERR_CHECKED enum err conf_parse_number(const struct conf_value *value, uint64_t *ret_number,
                                       struct err_note *note);
/* Parses a duration such as "2m", or a plain number of seconds, into milliseconds. */
ERR_CHECKED enum err conf_parse_duration(const struct conf_value *value, uint64_t *ret_ms,
                                         struct err_note *note);

/* Applies the parsed tree conf->root to the settings in `conf`. */
ERR_CHECKED enum err conf_apply_settings(struct nats_conf *conf, struct err_note *note);
ERR_CHECKED enum err conf_apply_users(struct nats_conf *conf, struct err_note *note);

/* Renames the default data directory `path` if it belongs to another, stopped server that did not
 * enable JetStream and stored no user data. */
ERR_CHECKED enum err conf_move_aside_foreign_store(const struct nats_conf *conf, const char *path,
                                                   struct err_note *note);

/* A server and the servers of its routes. */
struct conf_route_servers {
    const struct net_addr *all; /* sorted; 2 to 64 addresses */
    size_t count;
    size_t own; /* index of this server in `all` */
    struct net_addr listen;
};

/* Blocks until a route has a cluster to join, or until this server is to bootstrap the cluster
 * alone. Fails if the cluster secret is unreadable or the cluster port is in use. */
ERR_CHECKED enum err conf_await_bootstrap_or_join(const struct nats_conf *conf,
                                                  const struct conf_route_servers *mesh,
                                                  bool *ret_bootstraps, struct err_note *note);

enum conf_rejoin_result {
    CONF_REJOIN_NO_CLUSTER, /* no existing cluster was found, or this server's store is not empty */
    /* the server replaces its lost store; config.id and config.peers are set */
    CONF_REJOIN_PLANNED,
    CONF_REJOIN_AS_NEW
};

/* Queries the servers in `others` to learn whether their cluster already exists and has this server
 * as a member. Blocks. */
enum conf_rejoin_result conf_plan_rejoin(struct nats_conf *conf, const struct net_addr *others,
                                         size_t count);

#endif
