/* Says to which project a name in the registry or in telemetry belongs, and which services may use
 * each other (ADR 0177). The fleet publishes the members; see token_cache_service.h. */
#ifndef ACCESS_ACCESS_PROJECT_H
#define ACCESS_ACCESS_PROJECT_H

#include "bytes/bytes.h"

/* A deployed service or job, or a name under which one may register instances. */
struct access_member {
    struct bytes name;       /* cluster-wide, in lower case */
    struct bytes short_name; /* within the project, in lower case */
    struct bytes project;    /* empty if the service belongs to none */
    /* the projects to which the service is offered, as patterns with a newline after each */
    struct bytes offered_to;
    bool is_isolated;
};

struct access_members {
    const struct access_member *at; /* sorted by name */
    size_t count;
};

/* True if `pattern` is the project's name, or the beginning of that name and a star. A star alone
 * also matches the empty name, which stands for the services without a project. */
bool access_project_matches(struct bytes pattern, struct bytes project);

/* These two ignore case, and return NULL if there is no such member. */
const struct access_member *access_find_member(struct access_members members, struct bytes name);
const struct access_member *access_find_short_name(struct access_members members,
                                                   struct bytes project, struct bytes short_name);

/* True if isolation stands between the two: they are in different projects, of which at least one
 * is isolated. NULL stands for a name that no deployed service has. */
bool access_are_separated(const struct access_member *a, const struct access_member *b);
/* True if the file of `callee` offers the service to the project. */
bool access_is_offered(const struct access_member *callee, struct bytes project);

#endif
