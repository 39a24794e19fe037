/* Built-in policy templates, some of which take a name as a parameter. Consul calls them templated
 * policies; its service and node identities are the first two.
 *
 * Source: Consul's "ACL Templated Policies". Not supported: the templates for Consul's service mesh
 * (api-gateway, workload-identity, the rule for a service's sidecar). */
#ifndef ACCESS_ACCESS_TEMPLATE_H
#define ACCESS_ACCESS_TEMPLATE_H

#include "access/access_rules.h"

/* The built-in templates. These numbers are stored in rows. */
enum access_template {
    ACCESS_TEMPLATE_NONE = 0,
    ACCESS_TEMPLATE_SERVICE = 1,
    ACCESS_TEMPLATE_NODE = 2,
    ACCESS_TEMPLATE_DNS = 3,
    ACCESS_TEMPLATE_NOMAD_SERVER = 4,
    ACCESS_TEMPLATE_NOMAD_CLIENT = 5,
    ACCESS_TEMPLATES_END
};

enum {
    ACCESS_TEMPLATE_RULES_MAX = 4
};

struct access_template_info {
    const char *name; /* for example "builtin/service" */
    const char *description;
    bool needs_name;
};

/* Returns the static description of a template, which must not be ACCESS_TEMPLATE_NONE. */
const struct access_template_info *access_template_info(enum access_template template);
enum access_template access_template_by_name(struct bytes name);
/* Writes the template's rules to `dest` and returns their number. The rules borrow `name`. */
size_t access_template_rules(enum access_template template, struct bytes name,
                             struct access_rule dest[ACCESS_TEMPLATE_RULES_MAX]);

/* True if Consul accepts `name` for a service or node identity: lowercase letters and digits, with
 * - and _ between them. */
bool access_identity_name_is_valid(struct bytes name);
/* Appends an ACCESS_GRANT_TEMPLATE grant to `grants`. `name` is ignored if the template needs no
 * name. Errors: ERR_BAD_INPUT (the template needs a name and `name` is not valid), ERR_FULL
 * (buffer). */
ERR_CHECKED enum err access_template_append_grant(struct buf *grants, enum access_template template,
                                                  struct bytes name);
/* Returns the template that a template or identity grant refers to, and its name in *ret_name.
 * Returns ACCESS_TEMPLATE_NONE for other grants. */
enum access_template access_template_from_grant(const struct access_grant *grant,
                                                struct bytes *ret_name);

#endif
