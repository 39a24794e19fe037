/* Decides whether a new release expands the references in `env` (manifest_env.h). */
#ifndef FLEET_API_API_ENV_REFERENCES_PRIV_H
#define FLEET_API_API_ENV_REFERENCES_PRIV_H

#include "manifest/manifest.h"
#include "project_scope/project_scope.h"

/* A service file: before project_scope_apply if `env` has a ${secret:PATH}, and otherwise after. */
struct api_env_file {
    struct bytes row;
    const struct manifest *manifest;
    struct project_scope_options scope;
    uint32_t level; /* the cluster's feature level */
};

struct api_env_decision {
    bool expands;
    /* The first variable whose references stay literal because of the cluster's origin, or empty.
     * It is borrowed from the file. */
    struct bytes literal_variable;
};

/* Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err api_env_decide_expansion(struct table_txn *txn,
                                              const struct api_env_file *file,
                                              struct api_env_decision *ret_decision);

#endif
