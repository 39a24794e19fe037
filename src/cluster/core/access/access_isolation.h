/* Decides what isolation forbids a deployed service, and by which names an isolated service knows
 * the services of its project (ADR 0177). The rules also hold while ACLs are disabled. In all
 * functions, `who` may be NULL or a token; isolation does not concern such a caller. */
#ifndef ACCESS_ACCESS_ISOLATION_H
#define ACCESS_ACCESS_ISOLATION_H

#include "access/access_table.h"

static inline bool access_is_isolated(const struct access_holder *who)
{
    return who != NULL && who->member != NULL && who->member->is_isolated;
}

/* Returns the caller's project if the caller is isolated, and otherwise an empty slice. */
static inline struct bytes access_isolated_project(const struct access_holder *who)
{
    return access_is_isolated(who) ? who->member->project : BYTES_LITERAL("");
}

/* True if the caller is isolated and its needs do not grant `wanted`, or if `wanted` includes a
 * separated service. A separated service can only be read, and only if the caller's needs name it
 * and it is offered to the caller's project, or if it is not deployed and has an `external:`
 * entry. */
bool access_isolation_denies(const struct access_holder *who, const struct access_rule *wanted);
/* True if the caller may not call the service with this cluster-wide name. */
bool access_isolation_denies_call(const struct access_holder *who, struct bytes service);
/* True if the caller is isolated and may not read this key or znode of the shared configuration.
 * Spring clients read such names unasked and fail on a denial, so frontends report them as
 * missing. */
bool access_isolation_hides_configuration(const struct access_holder *who,
                                          const struct access_rule *wanted);

/* Returns the project whose Nacos documents include the key, or an empty slice. The project need
 * not be deployed yet. */
struct bytes access_project_of_document(struct access_members members, struct bytes key);

/* False if the next two functions change no name. */
bool access_translates_names(const struct access_holder *who);
/* These convert a service's name between the caller's project and the cluster. Both return `name`
 * itself unless the caller is isolated and its project has the service under two names. Any other
 * result is valid as long as `who`. */
struct bytes access_cluster_name(const struct access_holder *who, struct bytes name);
struct bytes access_name_in_project(const struct access_holder *who, struct bytes name);

#endif
