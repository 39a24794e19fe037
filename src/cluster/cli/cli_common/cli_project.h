/* Resolves the arguments that name a deployed service or a project, for the deployment commands and
 * for `flotilla logs`.
 *
 *   shop/db, or db with --project shop   the service db of the project shop
 *   only --project shop                  all services of the project
 *   /db                                  the service whose cluster-wide name is db
 *   db                                   the service db without a project; otherwise the only
 *                                        service with this name; otherwise the project db
 *
 * --env staging is short for --project shop-staging. Without a project, the services of
 * environments have only their cluster-wide names. */
#ifndef CLI_COMMON_CLI_PROJECT_H
#define CLI_COMMON_CLI_PROJECT_H

#include "cli_common/cli_common.h"

/* clang-format off */
#define CLI_FLAG_PROJECT(options, help)                                                            \
    {"project", FLAG_TEXT, "NAME", help " (short: -p)", offsetof(struct options, project)},        \
    FLAG_ALIAS("p", "project"),                                                                    \
    {"env", FLAG_TEXT, "NAME", "Select this environment of --project, or of the project in ./flotilla.yaml", \
     offsetof(struct options, env)}

/* clang-format on */

#define CLI_PRODUCTION "production"

/* The strings are valid until the command ends. */
struct cli_selection {
    /* The cluster-wide name of the selected service, or the argument itself if nothing that is
     * deployed has that name. NULL if a project is selected, or if there was nothing to resolve. */
    const char *service;
    const char *project; /* NULL unless a whole project is selected */
    json_t *services;    /* that project's entries of /v1/fleet/services; the caller owns them */
    bool
        is_also_project; /* the argument selected a service, but also names a project with others */
};

/* `project` is the value of --project, and `argument` the positional argument; either may be NULL.
 * With `stale`, the node's local state is enough. Prints an error if the argument is ambiguous, or
 * if the named project or its service does not exist. */
int cli_select_services(const struct cli_work *work, const char *project, const char *argument,
                        bool stale, struct cli_selection *ret_selection);

/* True if `env`, the value of --env or NULL, selects a project that is derived from another. The
 * environment "production" is that other project itself. */
bool cli_is_derived_environment(const char *env);
/* Reports a usage error if `name`, the value of `flag` or NULL, cannot name an environment. */
int cli_check_environment_name(const struct cli_work *work, const char *flag, const char *name);
/* Sets `*project`, the value of --project, to the project that `env` selects. Does nothing if `env`
 * is NULL. Call it once. */
int cli_select_environment(const struct cli_work *work, const char *env, const char **project);

#endif
