/* Parses the rules of an access policy.
 *
 * The language is that of Consul's ACL rules, in HCL or JSON, with Flotilla's own resources added:
 *
 *   key_prefix "shop/" { policy = "write" }      {"key_prefix": {"shop/": {"policy": "write"}},
 *   key "shop/secret"  { policy = "deny" }        "operator": "read"}
 *   operator = "read"
 *
 * If several rules match a name, an exact rule wins, else the rule with the longest prefix. Among
 * equally specific rules the order of precedence is deny, write, list, read.
 *
 * Source: Consul's "ACL Rules". Not supported: Sentinel code, namespaces and partitions.
 * `intentions`, `identity` and `identity_prefix` are accepted but have no effect. */
#ifndef ACCESS_ACCESS_RULES_H
#define ACCESS_ACCESS_RULES_H

#include "access/access.h"
#include "mem/mem.h"

enum access_resource {
    /* Resources whose rules have no name. */
    ACCESS_ACL,   /* tokens, policies and roles; write access amounts to full access */
    ACCESS_FLEET, /* write access runs programs on the nodes, so it is never allowed by default */
    ACCESS_GATEWAY,
    ACCESS_KEYRING,
    ACCESS_LOGS,
    /* log ingestion; separate from ACCESS_LOGS because write access implies read access */
    ACCESS_LOGS_INTAKE,
    ACCESS_MESH,
    ACCESS_OPERATOR,
    ACCESS_PEERING,
    /* Resources whose rules apply to a name or a prefix. */
    ACCESS_AGENT,
    ACCESS_EVENT,
    ACCESS_KEY,
    ACCESS_NODE,
    ACCESS_QUERY,
    ACCESS_SERVICE,
    ACCESS_SESSION,
    ACCESS_SUBJECT,
    ACCESS_ZNODE,
    /* A machine's user, as in a service file's `user`. Only `deny` has an effect. Needs feature
     * level 5. */
    ACCESS_HOST_USER,
    /* The services of a project, with their data and telemetry. The default policy never allows it.
     * Needs feature level 5. */
    ACCESS_PROJECT,
    ACCESS_RESOURCES
};

/* The access that a rule grants. If several rules apply to the same name, the highest value
 * wins. */
enum access_level {
    ACCESS_NONE, /* no rule applies */
    ACCESS_READ,
    ACCESS_LIST, /* for keys only */
    ACCESS_WRITE,
    ACCESS_DENY
};

/* Return the name used in rules for a resource ("key", "operator") or a level ("read"), as a static
 * string. */
const char *access_resource_name(enum access_resource resource);
const char *access_level_name(enum access_level level);
bool access_resource_has_names(enum access_resource resource);
/* True if names of this resource are compared case-insensitively, as in the registry. */
bool access_resource_ignores_case(enum access_resource resource);

struct access_rule {
    enum access_resource resource;
    enum access_level level;
    bool is_prefix;
    struct bytes name; /* borrowed from the rules text or from the arena */
};

typedef enum err access_rule_fn(void *context, const struct access_rule *rule);

/* Parses `text` and calls `visit` for each rule in order; an error from `visit` stops the parsing.
 * Returns ERR_BAD_INPUT, with a note such as "line 2: ...", for invalid rules. Returns
 * ERR_UNSUPPORTED, also with a note, if the only problem is resources unknown to this version; all
 * other rules have then been visited. Returns ERR_FULL if the arena is full. */
ERR_CHECKED enum err access_rules_parse(struct bytes text, struct arena *arena,
                                        access_rule_fn *visit, void *context,
                                        struct err_note *note);

#endif
